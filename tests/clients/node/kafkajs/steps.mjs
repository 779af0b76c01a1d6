// A transactional producer that runs one step for each line of its input, and prints "ok" or the error.
//
//     steps.mjs ADDRESSES CLIENT_ID TOPIC

import { createInterface } from 'node:readline'
import { Kafka, logLevel } from 'kafkajs'

const [addresses, clientId, topic] = process.argv.slice(2)
let refusals = 0
const countRefusal = ({ log }) => (refusals += /concurrent operation/.test(log.error))
const logging = { logLevel: logLevel.ERROR, logCreator: () => countRefusal }
const kafka = new Kafka({ brokers: addresses.split(','), clientId, ...logging })
const producer = kafka.producer({ transactionalId: clientId, maxInFlightRequests: 1, transactionTimeout: 900_000 })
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
  if (name === 'refusals') console.log(refusals)
  else console.log(await steps[name](argument).then(() => 'ok', (error) => error.type ?? error.name))
}
process.exit(0)
