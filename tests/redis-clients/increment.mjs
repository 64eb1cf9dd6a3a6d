// usage: increment.mjs URL KEY...
//
// Increments the keys in one pipeline of ioredis, and prints the replies.
import Redis from "ioredis";

const [url, ...keys] = process.argv.slice(2);
const client = new Redis(url);
const replies = await client.pipeline(keys.map((key) => ["incr", key])).exec();
console.log(replies.map(([error, sum]) => error ?? sum).join(" "));
client.disconnect();
