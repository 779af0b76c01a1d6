// A transactional producer that runs one step for each line of its input, and prints "ok" or the error.
//
//     steps.mjs ADDRESSES CLIENT_ID TOPIC

import { createInterface } from 'node:readline'
import { Kafka, logLevel } from 'kafkajs'

const [addresses, clientId, topic] = process.argv.slice(2)
const kafka = new Kafka({ brokers: addresses.split(','), clientId, logLevel: logLevel.NOTHING })
const producer = kafka.producer({ transactionalId: clientId, maxInFlightRequests: 1 })
await producer.connect()

let transaction
const steps = {
  begin: async () => (transaction = await producer.transaction()),
  send: (value) => transaction.send({ topic, messages: [{ value }] }),
  offsets: (offset) => {
    const topics = [{ topic, partitions: [{ partition: 0, offset }] }]
    return transaction.sendOffsets({ consumerGroupId: clientId, topics })
  },
  commit: () => transaction.commit(),
  abort: () => transaction.abort()
}
for await (const line of createInterface(process.stdin)) {
  const [name, argument] = line.split(' ')
  console.log(await steps[name](argument).then(() => 'ok', (error) => error.type ?? error.name))
}
process.exit(0)
