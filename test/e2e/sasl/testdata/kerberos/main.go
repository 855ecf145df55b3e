// Command kerberos authenticates with franz-go's GSSAPI mechanism. It is a separate module, so that its dependencies
// stay out of the main module. Usage:
//
//	kerberos BROKER KEYTAB USER SERVICE
package main

import (
	"context"
	"log"
	"os"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"
)

func main() {
	keys := must(keytab.Load(os.Args[2]))
	kdc := client.NewWithKeytab(os.Args[3], "EXAMPLE", keys, must(config.Load(os.Getenv("KRB5_CONFIG"))))
	login := kerberos.Auth{Client: kdc, Service: os.Args[4]}.AsMechanism()
	must(0, must(kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.SASL(login))).Ping(context.Background()))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
