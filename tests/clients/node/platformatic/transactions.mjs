// @platformatic/kafka: transactions. A new producer sends the producer id 0 instead of -1.

import { NAME, VERSION, createTopic, settings } from './client.mjs'
import { Consumer, Producer } from '@platformatic/kafka'
import { Suite } from '../harness.mjs'
import { PARTITIONS, addTransactionChecks } from '../transactions.mjs'

const address = process.argv[2]

class Reader {
  constructor(topic) {
    const options = { groupId: topic.name, maxWaitTime: 50, autocommit: false }
    this.topic = topic
    this.consumer = new Consumer({ ...settings(address), ...options })
  }

  async start() {
    const { consumer, topic } = this
    const stream = await consumer.consume({ topics: [topic.name], mode: 'earliest' })
    stream.on('error', error => topic.news.fail(error))
    stream.on('fetch', () => topic.countFetch())
    stream.on('data', message => topic.add(message))
  }

  async sendOffsets(transaction, records) {
    await transaction.addConsumer(this.consumer)
    for (const record of records) await transaction.addOffset(record)
  }

  async committed() {
    const topics = [{ topic: this.topic.name, partitions: PARTITIONS }]
    const offsets = await this.consumer.listCommittedOffsets({ topics })
    return offsets.get(this.topic.name).map(Number)
  }

  async close() {
    await this.consumer.close(true)
  }
}

class Writer {
  constructor(name) {
    this.name = name
    this.producer = new Producer({ ...settings(address), transactionalId: name, idempotent: true })
  }

  async beginWith(text) {
    const transaction = await this.producer.beginTransaction()
    const [topic, value] = [this.name, Buffer.from(text)]
    await transaction.send({ messages: PARTITIONS.map(partition => ({ topic, partition, value })) })
    return transaction
  }

  async close() {
    await this.producer.close()
  }
}

const suite = new Suite(NAME, VERSION, 'transactions')
addTransactionChecks(suite, {
  create: name => createTopic(address, name, PARTITIONS.length),
  Reader,
  Writer,
  isFenced: error => Boolean(error.findBy('apiId', 'PRODUCER_FENCED'))
})
await suite.run()
