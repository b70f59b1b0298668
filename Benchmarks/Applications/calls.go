// The calls of both Go clients. ../measure/application_clients.py describes the arguments and the output.
package main

import (
	"fmt"
	"time"
)

func report(words ...any) {
	fmt.Print(time.Now().UnixMilli(), " ", fmt.Sprintln(words...))
}

func makeCalls(prefix string, set func(key, value string) error, get func(key string) (string, error)) {
	for number, acknowledged := 1, 0; ; number++ {
		time.Sleep(50 * time.Millisecond)
		key := fmt.Sprint(prefix, acknowledged/2)
		if err := set(key, fmt.Sprint(number)); err != nil {
			report("failed", err)
			continue
		}
		acknowledged++
		report("set", key, number)
		if value, err := get(key); err != nil {
			report("failed", err)
		} else {
			report("get", key, value)
		}
	}
}
