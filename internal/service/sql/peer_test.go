package sql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"testing"
	"time"

	"moldau.dev/moldau/internal/sql/types"
)

func TestStandalonePeersNeedSameSecret(t *testing.T) {
	for name, c := range map[string]struct {
		secret, addressSuffix, message string
		want                           error
	}{
		"same secret":      {"right", "", "ping", nil},
		"error of peer":    {"right", "", "", types.ErrNotFound},
		"other secret":     {"wrong", "", "ping", types.ErrUnavailable},
		"another receiver": {"right", "0", "ping", types.ErrUnavailable},
	} {
		server := httptest.NewUnstartedServer(nil)
		address := server.Listener.Addr().String()
		server.Config.Handler = newPeers("right", address+c.addressSuffix, "https").handler(
			func(_ context.Context, message []byte) ([]byte, error) {
				if len(message) == 0 {
					return nil, types.ErrNotFound
				}
				return message, nil
			})
		server.StartTLS()
		host := engineHost{sendToPeer: newPeers(c.secret, "", "https").send}
		got, err := host.CallPeer(t.Context(), address, []byte(c.message))
		if !errors.Is(err, c.want) || err == nil && string(got) != c.message {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
		server.Close()
	}
}

func TestPeerRejectsOldCallsAndEmptySecret(t *testing.T) {
	for secret, age := range map[string]time.Duration{"": 0, "right": 2 * maxCallAge} {
		p, callID := newPeers(secret, "a:1", "http"), fmt.Sprint(time.Now().Add(-age).Unix(), ".x")
		keys := p.keysOf(callID, p.address)
		r := httptest.NewRequest("POST", PeerPath, bytes.NewReader(keys.request.Seal(nil, nil, nil, nil)))
		r.Header.Set(callHeader, callID)
		r.Header.Set(proofHeader, keys.proof)
		p.handler(func(context.Context, []byte) ([]byte, error) {
			t.Errorf("a call with the secret %q and the age %v has reached the engine", secret, age)
			return nil, nil
		})(httptest.NewRecorder(), r)
	}
}
