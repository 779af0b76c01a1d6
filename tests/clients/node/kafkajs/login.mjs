// kafkajs: logs in, produces a record, and prints what a group reads.
//
//     login.mjs MECHANISM TOPIC < SETTINGS

import { readFileSync } from 'node:fs'
import kafkajs from 'kafkajs'

const [mechanism, topic] = process.argv.slice(2)
const settings = JSON.parse(readFileSync(0))
settings.sasl.mechanism = mechanism.toLowerCase()
const kafka = new kafkajs.Kafka({ ...settings, logLevel: kafkajs.logLevel.NOTHING })

const producer = kafka.producer()
await producer.connect()
await producer.send({ topic, messages: [{ value: topic }] })

const consumer = kafka.consumer({ groupId: topic })
await consumer.subscribe({ topic, fromBeginning: true })
await consumer.run({
  async eachMessage({ message }) {
    console.log(message.value.toString())
    process.exit(0)
  }
})
