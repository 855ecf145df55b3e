package loadgen

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/security/sasl"
)

// mechanisms returns the SASL mechanisms that client is configured with.
func mechanisms(client *kgo.Client) []sasl.Client {
	all, _ := client.OptValue(kgo.SASL).([]sasl.Client)
	return all
}

// authenticate performs SASL authentication (KIP-152) with the first mechanism that the broker supports.
func (c *Conn) authenticate(ctx context.Context, all []sasl.Client, addr string) (err error) {
	for _, mechanism := range all {
		_, err = sasl.Login(ctx, mechanism, addr, func(req kmsg.Request) (kmsg.Response, error) {
			if kmsg.Key(req.Key()) == kmsg.SASLAuthenticate {
				req.SetVersion(c.Version(req))
			}
			resp := req.ResponseKind()
			return resp, c.Do(req, resp)
		})
		if !errors.Is(err, kerr.UnsupportedSaslMechanism) {
			break
		}
	}
	return err
}
