// kafkajs: transactions.

import { Suite } from '../harness.mjs'
import { PARTITIONS, addTransactionChecks } from '../transactions.mjs'
import { NAME, PRODUCER, VERSION, connect, createTopic, withAdmin } from './client.mjs'

const kafka = connect(process.argv[2])

class Reader {
  constructor(topic) {
    this.topic = topic
    this.consumer = kafka.consumer({ groupId: topic.name, maxWaitTimeInMs: 50 })
  }

  async start() {
    const { consumer, topic } = this
    consumer.on(consumer.events.CRASH, ({ payload }) => topic.news.fail(payload.error))
    consumer.on(consumer.events.FETCH, () => topic.countFetch())
    await consumer.connect()
    await consumer.subscribe({ topics: [topic.name], fromBeginning: true })
    await consumer.run({
      autoCommit: false,
      eachMessage: async ({ partition, message }) => topic.add({ partition, ...message })
    })
  }

  async sendOffsets(transaction, records) {
    const { name } = this.topic
    const partitions = records.map(({ partition, offset }) => {
      return { partition, offset: String(Number(offset) + 1) }
    })
    await transaction.sendOffsets({ consumerGroupId: name, topics: [{ topic: name, partitions }] })
  }

  async committed() {
    const request = { groupId: this.topic.name, topics: [this.topic.name] }
    const [{ partitions }] = await withAdmin(kafka, admin => admin.fetchOffsets(request))
    return partitions.map(({ offset }) => Number(offset))
  }

  async close() {
    await this.consumer.disconnect()
  }
}

class Writer {
  constructor(name) {
    const settings = { transactionalId: name, maxInFlightRequests: 1, idempotent: true }
    this.name = name
    this.producer = kafka.producer({ ...PRODUCER, ...settings })
  }

  async beginWith(value) {
    await (this.connected ??= this.producer.connect())
    const transaction = await this.producer.transaction()
    const messages = PARTITIONS.map(partition => ({ partition, value }))
    await transaction.send({ topic: this.name, messages })
    return transaction
  }

  async close() {
    await this.producer.disconnect()
  }
}

const suite = new Suite(NAME, VERSION, 'transactions')
addTransactionChecks(suite, {
  create: name => createTopic(kafka, name, PARTITIONS.length),
  Reader,
  Writer,
  isFenced: error => error.type === 'INVALID_PRODUCER_EPOCH'
})
await suite.run()
