package access

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	franz "github.com/twmb/franz-go/pkg/sasl"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/bubble"
)

func jaas(user string) string { return `Module required username="` + user + `" password="secret";` }

func TestOverridesNeverGetTheWorkersCredentials(t *testing.T) {
	clients := Clients{Properties: map[string]string{
		"bootstrap.servers": "kafka:1", "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN",
		"sasl.jaas.config": jaas("worker"), "producer.sasl.jaas.config": jaas("producer"),
	}}
	for _, test := range []struct{ key, value, want string }{
		{"linger.ms", "5", "worker"},
		{"bootstrap.servers", "kafka:1", "worker"},
		{"sasl.jaas.config", jaas("producer"), "producer"},
		{"sasl.jaas.config", jaas("alice"), "alice"},
		{"bootstrap.servers", "attacker:1", "needs its own credentials"},
		{"sasl.mechanism", "SCRAM-SHA-256", "needs its own credentials"},
		{"ssl.endpoint.identification.algorithm", "", "needs its own credentials"},
	} {
		var got string
		forBob := kgo.SoftwareNameAndVersion(software, "for-bob")
		if client, err := clients.NewClient(map[string]string{test.key: test.value}, forBob); err != nil {
			got = err.Error()
		} else {
			_, login, _ := client.OptValue(kgo.SASL).([]franz.Mechanism)[0].Authenticate(t.Context(), "")
			got = string(login)
			isForBob := client.OptValues(kgo.SoftwareNameAndVersion)[1] == "for-bob"
			if isForBob == (test.want == "alice") {
				t.Errorf("%s=%s: the client works for the creator: %v", test.key, test.value, isForBob)
			}
			client.Close()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%s=%s: got %q, want %q", test.key, test.value, got, test.want)
		}
	}
}

// oneUser is an Authority with a single user.
type oneUser struct {
	Authority
	password, version string
	isAllowed         bool
	logins            int
}

func (a *oneUser) Login(_ context.Context, user, password string, _ netip.Addr) (Subject, error) {
	a.logins++
	time.Sleep(time.Millisecond)
	if password != a.password {
		return Subject{}, connect.ErrDenied
	}
	return Subject{Principal: "User:" + user, PasswordVersion: a.version}, nil
}

func (a *oneUser) Authorize(_ context.Context, s Subject, p connect.Permission) error {
	if s.PasswordVersion != a.version {
		return ErrStaleLogin
	} else if !a.isAllowed {
		return Denied(s.Action(p))
	}
	return nil
}

func TestDevicesWithOnePasswordShareALogin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		authority := &oneUser{password: "right"}
		host := &Host{Authority: authority}
		var devices sync.WaitGroup
		for i := range byte(200) {
			devices.Go(func() {
				if _, err := host.Login(
					t.Context(),
					"device",
					"right",
					netip.AddrFrom4([4]byte{10, 0, 0, i}),
				); err != nil {
					t.Error(err)
				}
			})
		}
		devices.Wait()
		_, err := host.Login(t.Context(), "device", "wrong", netip.Addr{})
		if !errors.Is(err, connect.ErrDenied) || authority.logins != 2 {
			t.Errorf("a wrong password gave %v after %d logins", err, authority.logins)
		}
	})
}

func TestUserSeesChangesWithinSeconds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		authority := &oneUser{password: "right", isAllowed: true}
		user, err := (&Host{Authority: authority}).Login(t.Context(), "device", "right", netip.Addr{})
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			name   string
			change func()
			want   error
		}{
			{"nothing", func() {}, nil},
			{"the same password again", func() { authority.version = "2" }, nil},
			{"a revoked ACL", func() { authority.isAllowed = false }, connect.ErrDenied},
			{"a granted ACL", func() { authority.isAllowed = true }, nil},
			{"a deleted user", func() { authority.password, authority.version = "", "" }, connect.ErrDenied},
		} {
			step.change()
			time.Sleep(decisionLifetime)
			if err := user.Authorize(t.Context(), connect.Permission{}); !errors.Is(err, step.want) {
				t.Errorf("after %s: got %v, want %v", step.name, err, step.want)
			}
		}
	})
}
