// The half of a shop that uses a native client: go run . GRPC_ADDRESS…
//
// It reads the lines "login SESSION USER" and "pay SESSION ORDER AMOUNT", and shares its keys with shop.py.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"shardkv"
)

const lockTTL = 30 * time.Second

var ctx = context.Background()

func pay(client *shardkv.Client, session, order string, amount int64) string {
	user := must(client.Get(ctx, "session:"+session))
	if !user.Found {
		return "please log in"
	}
	// The tag keeps a user's keys in one hash slot, so the transaction also works in a sharded database.
	tag := "{" + string(user.Value) + "}"
	lock := must(client.Lock(ctx, tag+":lock", lockTTL))
	defer lock.Unlock(ctx)
	fmt.Println("locked with the token", lock.Token())
	defer fmt.Println("unlocking")

	key := tag + ":order:" + order
	result := must(client.Txn(ctx).
		If(lock.StillHeld(), shardkv.Compare(key, shardkv.Absent())).
		Then(shardkv.OpSet(key, "paid", shardkv.WithTTL(24*time.Hour)), shardkv.OpIncrement(tag+":total", amount)).
		Else(shardkv.OpGet(key)).
		Commit())
	switch {
	case result.Succeeded:
		return "charged"
	case result.Results[0].Found:
		return "already paid"
	default:
		return "the lock was lost"
	}
}

func main() {
	config := shardkv.Config{Endpoints: os.Args[1:], Database: shardkv.RedisDatabase(0), Timeout: time.Minute}
	client := must(shardkv.New(config))
	defer client.Close()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var session, user, order string
		var amount int64
		if _, err := fmt.Sscanf(lines.Text(), "login %s %s", &session, &user); err == nil {
			must(client.Set(ctx, "session:"+session, user, shardkv.WithTTL(30*time.Minute)))
			fmt.Println("welcome,", user)
		} else {
			must(fmt.Sscanf(lines.Text(), "pay %s %s %d", &session, &order, &amount))
			fmt.Printf("%s: %s\n", order, pay(client, session, order, amount))
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
