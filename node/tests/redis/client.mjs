// node-redis and ioredis without special settings: commands of each type, a transaction and messages.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { createClient } from 'redis';
import Redis from 'ioredis';

const port = Number(process.argv[2]);
const version = (name) => createRequire(import.meta.url)(`${name}/package.json`).version;

for (const RESP of [2, 3]) {
  const client = await createClient({ RESP, socket: { port } }).connect();
  await client.flushDb();
  await client.set('name', 'Ada', { EX: 60 });
  assert.equal(await client.get('name'), 'Ada');
  await client.hSet('user', { name: 'Ada', age: 36 });
  assert.deepEqual({ ...(await client.hGetAll('user')) }, { age: '36', name: 'Ada' });
  await client.zAdd('board', [{ score: 2, value: 'ada' }, { score: 1, value: 'ben' }]);
  assert.deepEqual(await client.zRangeWithScores('board', 0, 0), [{ score: 1, value: 'ben' }]);
  assert.deepEqual(await client.multi().incr('visits').incr('visits').exec(), [1, 2]);
  const listener = await client.duplicate().connect();
  const heard = new Promise((resolve) => listener.subscribe('news', resolve).then(() => client.publish('news', 'hello')));
  assert.equal(await heard, 'hello');
  await listener.unsubscribe('news');
  await listener.close();
  await client.close();
}
console.log('node-redis', version('redis'), 'passed');

const client = new Redis(port);
await client.flushdb();
assert.equal(await client.set('name', 'Ada', 'EX', 60), 'OK');
assert.equal(await client.get('name'), 'Ada');
assert.equal(await client.sadd('tags', 'a', 'b'), 2);
assert.deepEqual(await client.pipeline().rpush('queue', 'x', 'y').lrange('queue', 0, -1).exec(), [[null, 2], [null, ['x', 'y']]]);
assert.deepEqual(await client.multi().incr('visits').incr('visits').exec(), [[null, 1], [null, 2]]);
const found = [];
for await (const keys of client.scanStream({ match: '*a*' })) found.push(...keys);
assert.deepEqual(found.sort(), ['name', 'tags']);
const listener = new Redis(port);
await listener.subscribe('news');
const heard = new Promise((resolve) => listener.on('message', (_, text) => resolve(text)));
await client.publish('news', 'hello');
assert.equal(await heard, 'hello');
listener.disconnect();
client.disconnect();
console.log('ioredis', version('ioredis'), 'passed');
