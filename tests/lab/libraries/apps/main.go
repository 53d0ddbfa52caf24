// An application with go-redis. The arguments are "sentinel", the hosts and the master's name; applications.py defines the output.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

const name = "go-redis with Sentinel"

func main() {
	if host, _ := os.Hostname(); host != "client" {
		log.Fatal("this program runs only on the lab's client")
	}
	options := redis.FailoverOptions{MasterName: os.Args[3], Password: os.Getenv("REDIS_PASSWORD")}
	// The manual's settings. Without them, the client keeps asking a Sentinel on a dead host for two minutes.
	options.Dialer = (&net.Dialer{Timeout: 250 * time.Millisecond}).DialContext
	options.DialerRetries = 1
	for _, host := range strings.Split(os.Args[2], ",") {
		options.SentinelAddrs = append(options.SentinelAddrs, host+":26379")
	}
	client := redis.NewFailoverClient(&options)
	for number := 1; ; number++ {
		event, detail := "ok", ""
		if err := client.SAdd(context.Background(), name, number).Err(); err != nil {
			event, detail = "error", err.Error()
		}
		fmt.Printf("%.3f\t%s\t%s\t%d\t%.100s\n", float64(time.Now().UnixMilli())/1e3, name, event, number, detail)
		time.Sleep(200 * time.Millisecond)
	}
}
