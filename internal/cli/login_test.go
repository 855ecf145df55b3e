package cli_test

import (
	"context"
	"testing"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/cli/clitest"
)

// TestCommandsAuthenticateWithSASL runs the scripts of testdata/login, each against a node with SASL.
func TestCommandsAuthenticateWithSASL(t *testing.T) {
	t.Parallel()
	clitest.Run(t,
		clitest.Params{Dir: "testdata/login", Software: clitest.Moldau, Cluster: func(t *testing.T) clitest.Cluster {
			const (
				listener = "listener.name.sasl_plaintext."
				module   = ".sasl.jaas.config=org.apache.kafka.common.security."
			)
			node, err := broker.Start(t.Context(), broker.Config{Overrides: []string{
				"log.dirs=" + t.TempDir(), "listeners=PLAINTEXT://localhost:0,SASL_PLAINTEXT://localhost:0",
				"moldau.http.listener=",
				"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
				"delegation.token.secret.key=key",
				listener + "plain" + module + "plain.PlainLoginModule required user_admin=secret;",
				listener + "oauthbearer" + module + "oauthbearer.OAuthBearerLoginModule required " +
					"unsecuredLoginStringClaim_sub=node;",
			}})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { node.Shutdown(context.Background()) })
			return clitest.Cluster{Address: node.Addr("SASL_PLAINTEXT").String()}
		}})
}
