// usage: increment URL KEY...
//
// Increments the keys in one pipeline of go-redis, and prints the replies.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/redis/go-redis/v9"
)

func main() {
	options, err := redis.ParseURL(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	ctx, pipeline := context.Background(), redis.NewClient(options).Pipeline()
	var sums []*redis.IntCmd
	for _, key := range os.Args[2:] {
		sums = append(sums, pipeline.Incr(ctx, key))
	}
	if _, err := pipeline.Exec(ctx); err != nil {
		log.Fatal(err)
	}
	for _, sum := range sums {
		fmt.Println(sum.Val())
	}
}
