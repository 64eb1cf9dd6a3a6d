// Shares Redisson's lock, semaphore, rate limiter and map cache between two gateways, whose URLs
// are the arguments. Redisson has its default options.

import static java.util.concurrent.TimeUnit.SECONDS;

import module java.base;
import org.redisson.Redisson;
import org.redisson.api.RateType;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** Far below the leases, so only a published message can wake a waiter in time. */
static final Duration WAIT = Duration.ofSeconds(60);

static final Duration LEASE = Duration.ofHours(1);

void main(String[] urls) throws Exception {
  var near = connect(URI.create(urls[0]));
  var far = connect(URI.create(urls[1]));
  try {
    lock(near, far);
    semaphore(near, far);
    rateLimiter(near, far);
    mapCache(near, far);
  } finally {
    near.shutdown();
    far.shutdown();
  }
}

RedissonClient connect(URI url) {
  var login = url.getUserInfo().split(":");
  var config = new Config().setUsername(login[0]).setPassword(login[1]);
  config
      .useSingleServer()
      .setAddress("redis://" + url.getHost() + ":" + url.getPort())
      .setDatabase(Integer.parseInt(url.getPath().substring(1)));
  return Redisson.create(config);
}

void lock(RedissonClient near, RedissonClient far) throws Exception {
  var held = near.getLock("job");
  var wanted = far.getLock("job");
  held.lock(LEASE.toSeconds(), SECONDS);
  check(!wanted.tryLock(), "a held lock is refused");
  var waiter = wanted.lockAsync(LEASE.toSeconds(), SECONDS, Thread.currentThread().threadId());
  awaitSubscriber(near, "redisson_lock__channel:{job}");
  held.unlock();
  waiter.toCompletableFuture().get(WAIT.toSeconds(), SECONDS);
  check(!held.tryLock(), "the waiter holds the lock");
  wanted.unlock();
  check(!held.isLocked(), "the lock is free");
}

void semaphore(RedissonClient near, RedissonClient far) throws Exception {
  var held = near.getSemaphore("slots");
  var wanted = far.getSemaphore("slots");
  check(held.trySetPermits(2) && held.tryAcquire(2), "both permits are taken");
  check(!wanted.tryAcquire(), "there is no third permit");
  var waiter = wanted.acquireAsync();
  awaitSubscriber(near, "redisson_sc:{slots}");
  held.release();
  waiter.toCompletableFuture().get(WAIT.toSeconds(), SECONDS);
  check(held.availablePermits() == 0, "the waiter has the released permit");
}

void rateLimiter(RedissonClient near, RedissonClient far) {
  check(near.getRateLimiter("api").trySetRate(RateType.OVERALL, 3, LEASE), "the rate is set");
  var callers = Stream.of(near, far, near, far, near);
  var granted = callers.map(client -> client.getRateLimiter("api").tryAcquire()).toList();
  check(granted.equals(List.of(true, true, true, false, false)), "three of five calls pass");
}

void mapCache(RedissonClient near, RedissonClient far) {
  near.<String, String>getMapCache("users").put("ada", "admin", LEASE.toSeconds(), SECONDS);
  check("admin".equals(far.<String, String>getMapCache("users").get("ada")), "the entry is found");
}

void awaitSubscriber(RedissonClient client, String channel) throws InterruptedException {
  var deadline = Instant.now().plus(WAIT);
  // bounded poll: WAIT
  while (client.getTopic(channel).countSubscribers() == 0) {
    check(Instant.now().isBefore(deadline), "the waiter subscribes to " + channel);
    Thread.sleep(50);
  }
}

void check(boolean holds, String expectation) {
  if (!holds) {
    throw new AssertionError("expected: " + expectation);
  }
}
