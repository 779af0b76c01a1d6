// The part of kafkajs in kafka_clients/any_node.py: writes numbers, reads them in a group, and prints them.

import { Kafka, logLevel } from 'kafkajs'

const [address, topic, groupId, partitions, records] = process.argv.slice(2)
const kafka = new Kafka({ brokers: [address], logLevel: logLevel.NOTHING })

const producer = kafka.producer({ idempotent: true })
await producer.connect()
const message = (_, number) => ({ value: String(number), partition: number % Number(partitions) })
await producer.send({ topic, messages: Array.from({ length: Number(records) }, message) })
await producer.disconnect()

const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 50 })
await consumer.connect()
await consumer.subscribe({ topics: [topic], fromBeginning: true })
const values = []
await new Promise((resolve, reject) => {
  consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error))
  const eachMessage = async ({ message }) => {
    if (values.push(message.value.toString()) === Number(records)) resolve()
  }
  consumer.run({ eachMessage }).catch(reject)
})
// This commits the offsets.
await consumer.disconnect()
console.log(values.join('\n'))
