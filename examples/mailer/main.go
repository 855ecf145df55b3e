// Command mailer sends an email for every record in the topic signups. The interesting part is its test in
// examples/mailer_test.go, which starts a real broker and makes it fail.
//
//	go run ./examples/mailer [host:port]
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/examples/mailer/signups"
)

func main() {
	addr := "localhost:9092"
	if len(os.Args) > 1 {
		addr = os.Args[1]
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	m, err := signups.NewMailer(func(to string) error {
		_, err := fmt.Println("mail to", to)
		return err
	}, kgo.SeedBrokers(addr))
	if err == nil {
		err = m.Run(ctx)
	}
	if err != nil {
		log.Fatal(err)
	}
}
