"""usage: increment.py pipeline|multi URL KEY...

Increments the keys in one pipeline of redis-py, and prints the replies. Its default is a MULTI.
"""

import sys

import redis

mode, url, *keys = sys.argv[1:]
client = redis.Redis.from_url(url)
pipeline = client.pipeline() if mode == "multi" else client.pipeline(transaction=False)
for key in keys:
    pipeline.incr(key)
print(*pipeline.execute())
