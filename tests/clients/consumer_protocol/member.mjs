// A member by @platformatic/kafka. It prints the same events as `member.py`.

import { Consumer } from '@platformatic/kafka'

const [servers, groupId, topic, reopens] = process.argv.slice(2)

function report(kind, text, offset = null) {
  console.log(JSON.stringify([Number(process.hrtime.bigint()) / 1e9, kind, text, offset]))
}

function names(assignments) {
  return (assignments ?? []).flatMap(one => one.partitions.map(at => `${one.topic}/${at}`))
}

const consumer = new Consumer({
  clientId: 'platformatic',
  bootstrapBrokers: servers.split(','),
  groupId,
  groupProtocol: 'consumer',
  maxWaitTime: 100,
  autocommit: 200,
  retries: reopens ? 15 : 100,
  retryDelay: 200
})

// The library has no event for a changed assignment.
let current = null
Object.defineProperty(consumer, 'assignments', {
  get: () => current,
  set(next) {
    const [before, after] = [names(current), names(next)]
    before.filter(one => !after.includes(one)).forEach(one => report('released', one))
    after.filter(one => !before.includes(one)).forEach(one => report('assigned', one))
    current = next
  }
})

const modes = { mode: 'committed', fallbackMode: 'earliest' }
let stream

// The library repeats a failed fetch at the old leader if its partitions have gone to several nodes.
// Only a new stream asks the new leaders.
async function consume() {
  stream = await consumer.consume({ topics: [topic], ...modes })
  stream.on('data', one => report('read', `${one.topic}/${one.partition}`, Number(one.offset)))
  stream.once('error', error => {
    if (!reopens || !error.message.startsWith('fetch failed')) throw error
    report('error', error.message)
    consume()
  })
}

await consume()
process.on('SIGTERM', async () => {
  await stream.close()
  consumer.assignments = []
  await consumer.close()
  process.exit(0)
})
