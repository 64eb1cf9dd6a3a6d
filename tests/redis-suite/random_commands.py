"""Random commands over a few keys, for transactions.py. Their replies depend on no clock."""

import random

Command = list[str]

# In a template, `$s` is a key that usually holds a string. The others are for lists, sets, hashes,
# sorted sets and HyperLogLogs, and `$k` is any key.
TYPES = "slthzp"
KEYS_PER_TYPE = 3
WRONG_TYPE_SHARE = 0.06
WORDS = {
    "$v": ["a", "b", "c", "d", "1", "20", "", "\xff\x00"],
    "$n": ["-2", "0", "1", "3"],
    "$end": ["LEFT", "RIGHT", "left"],
    # Seconds since 1970, in the year 2096.
    "$time": ["4000000000", "4000000001"],
}
FILLS = ["SET $s $n", "RPUSH $l $v $v $v", "SADD $t $v $v $v $v", "HSET $h $v $n"]
FILLS += ["ZADD $z $n $v $n $v", "PFADD $p $v $v"]
WRITES = FILLS + [
    "SET $s $v",
    "SET $s $v NX GET",
    "SET $s $v EXAT $time",
    "SET $s $v XX KEEPTTL",
    "INCRBY $s $n",
    "GETDEL $s",
    "LPUSH $l $v",
    "LPOP $l",
    "LREM $l 0 $v",
    "SREM $t $v $v",
    "HINCRBY $h $v $n",
    "HDEL $h $v",
    "ZINCRBY $z $n $v",
    "ZPOPMIN $z",
    "EXPIREAT $k $time",
    "PERSIST $k",
    "DEL $k",
]
READS = [
    "GET $s",
    "STRLEN $s",
    "LRANGE $l 0 -1",
    "SMEMBERS $t",
    "HGETALL $h",
    "ZRANGE $z 0 -1 WITHSCORES",
    "ZSCORE $z $v",
    "PFCOUNT $p",
    "TYPE $k",
    "EXPIRETIME $k",
    "PING",
]
ACROSS = [
    "MSET $s $v $s $n",
    "MSET $s $v $s $v $s $n",
    "MSETNX $s $v $s $n",
    "MGET $s $s $k",
    "DEL $k $k",
    "EXISTS $k $k $k",
    "RENAME $k $k",
    *(f"RENAME ${letter} ${letter}" for letter in "slp"),
    *(f"RENAMENX ${letter} ${letter}" for letter in "kthz"),
    "LMOVE $l $l $end $end",
    "RPOPLPUSH $l $l",
    "LMPOP 2 $l $l $end COUNT 2",
    "ZMPOP 2 $z $z MIN",
    "SMOVE $t $t $v",
    *(f"{name} $t $t{more}" for name in ("SINTER", "SUNION", "SDIFF") for more in ("", " $t")),
    *(f"{name}STORE $t $t{more}" for name in ("SINTER", "SUNION", "SDIFF") for more in ("", " $t")),
    "SINTERCARD 2 $t $t LIMIT $n",
    "PFMERGE $p $p",
    "PFMERGE $p $p $p",
    "PFCOUNT $p $p",
]
# Redis queues these, and they fail when they run.
FAILING = [
    "INCRBY $s x",
    "SET $s $v NX XX",
    "LSET $l 99 $v",
    "ZADD $z x $v",
    "LMOVE $l $l UP $end",
    "MSET $s $v $s",
    "MSETNX $s $v $s",
    "LMPOP 2 $l $l UP",
]
# Redis refuses to queue these, which discards the transaction.
MALFORMED = ["GET", "RENAME $k", "SMOVE $t $t", "SINTERSTORE $t", "NOSUCHCOMMAND"]
# Scripts with their own logic, and the templates of their keys and arguments.
SCRIPTS = [
    (
        (
            "local have = tonumber(redis.call('GET', KEYS[1])) or 0 "
            "if have < tonumber(ARGV[1]) then return redis.error_reply('POOR too little') end "
            "return {redis.call('DECRBY', KEYS[1], ARGV[1]), redis.call('INCRBY', KEYS[2], ARGV[1])}"
        ),
        "2 $s $s $n",
    ),
    (
        (
            "local job = redis.call('LPOP', KEYS[1]) if not job then return false end "
            "redis.call('ZADD', KEYS[2], ARGV[1], job) redis.call('HINCRBY', KEYS[3], job, 1) "
            "return job"
        ),
        "3 $l $z $h $n",
    ),
    (
        (
            "local all = redis.call('SUNION', KEYS[1], KEYS[2]) "
            "for _, member in ipairs(all) do redis.call('HSET', KEYS[3], member, #all) end return #all"
        ),
        "3 $t $t $h",
    ),
]
# A script would return their elements in any order.
UNORDERED = ("SMEMBERS ", "SINTER ", "SUNION ", "SDIFF ", "HGETALL ")


class Generator:
    """Draws commands for the keys that begin with `prefix`."""

    def __init__(self, source: random.Random, prefix: str) -> None:
        self.random = source
        self.prefix = prefix
        self.keys = [f"{prefix}{letter}{n}" for letter in TYPES for n in range(KEYS_PER_TYPE)]
        # The keys that were drawn since the caller cleared this.
        self.used: set[str] = set()

    def fill(self) -> list[Command]:
        """Gives most keys a value."""
        return [self._expand(template) for template in FILLS * KEYS_PER_TYPE]

    def across(self) -> Command:
        """A command with several keys."""
        return self._draw(FAILING if self.random.random() < 0.05 else ACROSS)

    def script(self) -> Command:
        """A script that declares all its keys. An error keeps its earlier writes, as in Redis."""
        if self.random.random() < 0.3:
            text, arguments = self.random.choice(SCRIPTS)
            return ["EVAL", text, *self._expand(arguments)]
        templates = [t for t in WRITES + READS + ACROSS + FAILING if not t.startswith(UNORDERED)]
        keys: list[str] = []
        values: list[str] = []
        calls = []
        for _ in range(self.random.randint(2, 4)):
            words = []
            for word in self._draw(templates):
                table, given = ("KEYS", keys) if word in self.keys else ("ARGV", values)
                given.append(word)
                words.append(f"{table}[{len(given)}]")
            calls.append(f"redis.{self.random.choice(['call', 'pcall'])}({', '.join(words)})")
        return ["EVAL", f"return {{{', '.join(calls)}}}", str(len(keys)), *keys, *values]

    def watch(self) -> list[Command]:
        """Watches two to five keys, and rarely forgets them again."""
        templates = self.random.choice([["WATCH $k $k"], ["WATCH $k $k $k", "WATCH $k $k"]])
        if self.random.random() < 0.05:
            templates = [*templates, "UNWATCH"]
        return [self._expand(template) for template in templates]

    def interference(self) -> list[Command]:
        """What another connection does between WATCH and EXEC."""
        # A documented difference: Redis caches the count of one key in its value, which is a write.
        reads = [template for template in READS if template != "PFCOUNT $p"]
        kinds = self.random.choices([WRITES, ACROSS, reads], [3, 2, 1], k=self.random.randint(0, 4))
        return [self._draw(templates) for templates in kinds]

    def multi(self) -> list[Command]:
        """A whole transaction."""
        commands = [["MULTI"]]
        for _ in range(self.random.randint(0, 7)):
            kinds, weights = [WRITES, READS, ACROSS, FAILING, MALFORMED, []], [40, 15, 35, 4, 1, 5]
            [templates] = self.random.choices(kinds, weights)
            commands.append(self._draw(templates) if templates else self.script())
        return [*commands, ["DISCARD" if self.random.random() < 0.02 else "EXEC"]]

    def _draw(self, templates: list[str]) -> Command:
        return self._expand(self.random.choice(templates))

    def _expand(self, template: str) -> Command:
        return [self._word(word) for word in template.split()]

    def _word(self, word: str) -> str:
        if word in WORDS:
            return self.random.choice(WORDS[word])
        if not word.startswith("$"):
            return word
        is_any = word == "$k" or self.random.random() < WRONG_TYPE_SHARE
        letter = self.random.choice(TYPES) if is_any else word[1]
        key = f"{self.prefix}{letter}{self.random.randrange(KEYS_PER_TYPE)}"
        self.used.add(key)
        return key
