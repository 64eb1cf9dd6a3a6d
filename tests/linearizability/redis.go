package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
)

// redisGateways has a client of the serial database in each datacenter.
type redisGateways []*redis.Client

// connectRedis uses the database of `atoll dev env`. It must be followed by close, also after an error.
func connectRedis(ctx context.Context, c *cluster) (redisGateways, error) {
	return connectWith(ctx, c, func(*redis.Options) {})
}

// connectDatabase is like connectRedis, and waits until every gateway serves this database.
func connectDatabase(ctx context.Context, c *cluster, number int) (redisGateways, error) {
	gateways, err := connectWith(ctx, c, func(options *redis.Options) { options.DB = number })
	for _, client := range gateways {
		if err == nil {
			err = retry(ctx, func() error { return client.Set(ctx, "ready", 1, 0).Err() })
		}
	}
	return gateways, err
}

func connectWith(ctx context.Context, c *cluster, adjust func(*redis.Options)) (gateways redisGateways, err error) {
	logging.Disable()
	for _, dc := range datacenters {
		exports, err := c.exports(ctx, "dev env --dc "+dc)
		if err != nil {
			return gateways, err
		}
		options, err := redis.ParseURL(exports["ATOLL_REDIS"])
		if err != nil {
			return gateways, err
		}
		// A retry after a lost reply would apply an INCR twice.
		options.MaxRetries, options.ReadTimeout = -1, 5*time.Second
		adjust(options)
		gateways = append(gateways, redis.NewClient(options))
	}
	return gateways, nil
}

func (g redisGateways) close() {
	for _, client := range g {
		_ = client.Close()
	}
}

// setPipelines changes the mode of the serial database, and waits until every gateway reports it.
func (g redisGateways) setPipelines(ctx context.Context, c *cluster, mode string) error {
	number := g[0].Options().DB
	if err := c.run(ctx, fmt.Sprintf("redis create %d redis --pipelines %s", number, mode)); err != nil {
		return err
	}
	return retry(ctx, func() error {
		for _, client := range g {
			_, rest, _ := strings.Cut(client.Info(ctx, "atoll").Val(), fmt.Sprintf("atoll_db%d:", number))
			if line, _, _ := strings.Cut(rest, "\n"); !strings.Contains(line, "pipelines="+mode) {
				return fmt.Errorf("%v does not report %s pipelines: %q", client, mode, line)
			}
		}
		return nil
	})
}

func (g redisGateways) send(client int, key string, r request) response {
	return redisResponse(r, g[client%len(g)].Do(context.Background(), redisWords(key, r)...))
}

func redisWords(key string, r request) []any {
	words := map[verb][]any{get: {"GET", key}, put: {"SET", key, r.value}, remove: {"DEL", key}, add: {"INCR", key}}[r.verb]
	if r.conditional {
		words = append(words, "NX")
	}
	return words
}

func redisResponse(r request, command *redis.Cmd) response {
	reply, err := command.Result()
	switch {
	case err == nil && (r.verb == get || r.verb == add):
		return response{applied, fmt.Sprint(reply)}
	case errors.Is(err, redis.Nil) && r.conditional:
		return response{failed, ""}
	case err == nil || errors.Is(err, redis.Nil):
		return response{applied, ""}
	// Only these three codes promise that nothing was written.
	case r.verb == get || redis.HasErrorPrefix(err, "TRYAGAIN ") || redis.HasErrorPrefix(err, "NOTRUN ") || redis.HasErrorPrefix(err, "BUSY ") || errors.Is(err, syscall.ECONNREFUSED):
		return response{refused, ""}
	default:
		return response{unknown, ""}
	}
}
