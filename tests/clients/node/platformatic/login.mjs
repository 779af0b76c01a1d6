// @platformatic/kafka: logs in, produces a record, and prints what a group reads.
//
//     login.mjs MECHANISM TOPIC < SETTINGS_OF_KAFKAJS

import { settings } from './client.mjs'
import { readFileSync } from 'node:fs'
import { Consumer, Producer } from '@platformatic/kafka'

const [mechanism, topic] = process.argv.slice(2)
const { brokers, ssl, sasl } = JSON.parse(readFileSync(0))
const options = { ...settings(brokers[0]), tls: ssl, sasl: { ...sasl, mechanism } }

await new Producer(options).send({ messages: [{ topic, value: Buffer.from(topic) }] })

const consumer = new Consumer({ ...options, groupId: topic })
for await (const message of await consumer.consume({ topics: [topic], mode: 'earliest' })) {
  console.log(message.value.toString())
  process.exit(0)
}
