// What every client must be able to do with transactions.
//
// The topic, the group and the transactional id of a check have the same name.

import assert from 'node:assert/strict'
import { equal } from './harness.mjs'
import { News } from './news.mjs'

export const PARTITIONS = [0, 1]
const ADMIN_FEATURES = ['list-transactions', 'describe-transactions', 'describe-producers']
// A consumer has this many fetches to deliver a record that it must not deliver.
const QUIET_FETCHES = 4 * PARTITIONS.length

/** The topic of a check, and what a consumer with `read_committed` has read of it. */
class Topic {
  news = new News()
  records = []
  fetches = 0

  constructor(name) {
    this.name = name
  }

  add(record) {
    this.records.push(record)
    this.news.tell()
  }

  countFetch() {
    this.fetches += 1
    this.news.tell()
  }

  async expect(...values) {
    const count = values.length * PARTITIONS.length
    await this.news.until(() => this.records.length >= count, `${count} records`)
    const enough = this.fetches + QUIET_FETCHES
    await this.news.until(() => this.fetches >= enough, 'further fetches')
    for (const partition of PARTITIONS) {
      const records = this.records.filter(record => record.partition === partition)
      const found = records.map(record => String(record.value))
      equal(found, values, 'values')
    }
  }
}

/** Adds the checks of the theme. `Writer.beginWith` stores a value in each partition. */
export function addTransactionChecks(suite, { create, Reader, Writer, isFenced }) {
  const commit = async (writer, value) => (await writer.beginWith(value)).commit()
  const check = (feature, run) =>
    suite.check(feature, async () => {
      const topic = new Topic(`${suite.client.replace(/\W/g, '')}-${feature}`)
      await create(topic.name)
      const [reader, writer] = [new Reader(topic), new Writer(topic.name)]
      try {
        await reader.start()
        await run(topic, writer, reader)
      } finally {
        await writer.close()
        await reader.close()
      }
    })

  check('transaction-commit', async (topic, writer) => {
    await commit(writer, 'first')
    const open = await writer.beginWith('second')
    await topic.expect('first')
    await open.commit()
    await topic.expect('first', 'second')
  })

  check('transaction-abort', async (topic, writer) => {
    await commit(writer, 'before')
    await (await writer.beginWith('aborted')).abort()
    await topic.expect('before')
    await commit(writer, 'after')
    await topic.expect('before', 'after')
  })

  check('transaction-fenced', async (topic, writer) => {
    const fenced = await writer.beginWith('old')
    const successor = new Writer(topic.name)
    const open = await successor.beginWith('new')
    await assert.rejects(fenced.commit(), isFenced)
    await open.commit()
    await successor.close()
    await topic.expect('new')
  })

  check('transaction-restart', async topic => {
    const values = ['first', 'second', 'third']
    for (const value of values) {
      const writer = new Writer(topic.name)
      await commit(writer, value)
      await writer.close()
    }
    await topic.expect(...values)
  })

  check('transaction-offsets', async (topic, writer, reader) => {
    const inputs = ['commit', 'abort']
    for (const input of inputs) await commit(writer, input)
    await topic.expect(...inputs)
    for (const end of inputs) {
      const open = await writer.beginWith('output')
      const records = topic.records.filter(record => String(record.value) === end)
      await reader.sendOffsets(open, records)
      await open[end]()
      // The next transaction begins only after the markers of this one.
      await commit(writer, 'next')
      equal(await reader.committed(), [1, 1], 'committed offsets')
    }
  })

  for (const feature of ADMIN_FEATURES) suite.notOffered(feature)
}
