// Both SDKs for JavaScript write to one node and read from another. clients.py calls this.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const AWS = require("aws-sdk");
const { S3, GetObjectCommand, PutObjectCommand } = require("@aws-sdk/client-s3");
const { Upload } = require("@aws-sdk/lib-storage");
const { getSignedUrl } = require("@aws-sdk/s3-request-presigner");

const [one, other, file, name] = process.argv.slice(2);
const Bucket = "mi-bucket", large = fs.readFileSync(file), Range = "bytes=1048570-1048590";

async function version2() {
  AWS.config.update({ s3: { endpoint: one, s3ForcePathStyle: true } });
  const s3 = new AWS.S3();
  await new Promise((resolve, reject) => {
    s3.putObject({ Bucket: "mi-bucket", Key: "mi-archivo.txt", Body: "Contenido del archivo" }, (err, data) => err ? reject(err) : resolve(data));
  });
  // Without `signatureVersion`, this SDK presigns with version 2.
  const reader = new AWS.S3({ endpoint: other, signatureVersion: "v4" }), at = { Bucket, Key: `v2/${name}` };
  const read = async (parameters) => (await reader.getObject(parameters).promise()).Body;
  assert.equal(String(await read({ Bucket, Key: "mi-archivo.txt" })), "Contenido del archivo");

  await s3.upload({ ...at, Body: fs.createReadStream(file) }).promise();
  assert(large.equals(await read(at)));
  assert.deepEqual(await read({ ...at, Range }), large.subarray(1048570, 1048591));

  assert((await fetch(reader.getSignedUrl("putObject", { ...at, Metadata: { author: "Ada" } }), { method: "PUT", body: "tea" })).ok);
  const answer = await fetch(reader.getSignedUrl("getObject", at));
  assert.deepEqual([await answer.text(), answer.headers.get("x-amz-meta-author")], ["tea", "Ada"]);
}

async function version3() {
  const [client, reader] = [one, other].map((endpoint) => new S3({ endpoint, forcePathStyle: true }));
  const at = { Bucket, Key: `v3/${name}` };
  const read = async (parameters) => Buffer.from(await (await reader.getObject(parameters)).Body.transformToByteArray());

  await new Upload({ client, params: { ...at, Body: fs.createReadStream(file) } }).done();
  assert(large.equals(await read(at)));
  assert.deepEqual(await read({ ...at, Range }), large.subarray(1048570, 1048591));
  // A stream is sent as `aws-chunked`, with its checksum in a trailer.
  await client.putObject({ ...at, Body: fs.createReadStream(file) });
  assert(large.equals(await read(at)));

  const link = await getSignedUrl(client, new PutObjectCommand({ ...at, Metadata: { author: "Ada" } }));
  assert((await fetch(link, { method: "PUT", body: "tea" })).ok);
  const answer = await fetch(await getSignedUrl(reader, new GetObjectCommand(at)));
  assert.deepEqual([await answer.text(), answer.headers.get("x-amz-meta-author")], ["tea", "Ada"]);
}

version2().then(version3);
