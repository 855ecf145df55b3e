package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"

	"moldau.dev/moldau/internal/base/testport"
)

// cipherSuite is the suite that Apache Kafka prefers. Moldau would otherwise choose the cheaper AES-128, which would
// make the comparison unfair.
const cipherSuite = "TLS_AES_256_GCM_SHA384"

// measureTLS measures produce and fetch over TLS, on a dedicated pair of brokers.
func (s *suite) measureTLS(ctx context.Context) (err error) {
	certs := filepath.Join(s.installation.dir, "certs")
	if out, err := exec.CommandContext(ctx, s.options.moldau, "certs", "node", "localhost", "--dir", certs).
		CombinedOutput(); err != nil {
		return fmt.Errorf("moldau certs: %w\n%s", err, out)
	}
	sslAddrs := map[*broker]string{}
	both := func(ctx context.Context, b *broker, round int, volume string) error {
		for i, args := range [][]string{
			{"produce", "-p", "8", "--bytes", volume},
			append(s.fetchArgs(8), "-d", s.options.duration.String()),
		} {
			name := []string{"tls-produce", "tls-fetch"}[i]
			secured := *b
			secured.addr = sslAddrs[b]
			r, err := s.load(ctx, &secured, name, round, append(args, "--warmup", loadWarmup,
				"-X", "security.protocol=SSL", "-X", "ssl.truststore.location="+filepath.Join(certs, "ca.pem"))...)
			if err != nil {
				return err
			}
			if round >= 0 {
				s.recordTransfer(name, b.kind, round, r)
			}
		}
		return nil
	}
	pair, err := s.warmPair(ctx, func(ctx context.Context, kind string) (*broker, error) {
		addrs, _, err := testport.Reserve(3)
		if err != nil {
			return nil, err
		}
		b, err := s.installation.newNode(ctx, kind, addrs[0], map[string]string{
			"listeners": "PLAINTEXT://" + addrs[0] + ",CONTROLLER://" + addrs[1] + ",SSL://" +
				addrs[2],
			"controller.quorum.bootstrap.servers": addrs[1],
			"listener.security.protocol.map":      "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL",
			"ssl.cipher.suites":                   cipherSuite,
			"ssl.keystore.type":                   "PEM",
			"ssl.keystore.location":               filepath.Join(certs, "localhost.pem"),
		})
		sslAddrs[b] = addrs[2]
		return b, err
	}, func(ctx context.Context, b *broker) error { return both(ctx, b, -1, s.options.warmup) })
	defer func() { err = errors.Join(err, remove(pair)) }()
	if err != nil {
		return err
	}
	return s.alternate(ctx, pair, group{
		groupTLS, func(ctx context.Context, b *broker, round int) error { return both(ctx, b, round, produceVolume) },
	})
}
