package listeners

import (
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestMappedContainerPortCausesNoWarning(t *testing.T) {
	const docker, kubernetes, image = "/.dockerenv", "KUBERNETES_SERVICE_HOST=x", "KAFKA_ADVERTISED_LISTENERS=x"
	const mapped, warning = "mapping=29092:9092", "level=WARN"
	refused := syscall.ECONNREFUSED
	unresolved := &net.OpError{Err: &net.DNSError{IsNotFound: true}}
	for name, test := range map[string]struct {
		marker, variable, bound string
		err                     error
		want                    string
	}{
		"Docker":                 {docker, "", "[::]:9092", refused, mapped},
		"Kubernetes":             {"", kubernetes, "10.0.0.7:9092", refused, mapped},
		"another runtime":        {"", image, "0.0.0.0:9092", refused, mapped},
		"no container":           {"", "", "[::]:9092", refused, warning},
		"same port":              {docker, "", "[::]:29092", refused, warning},
		"same port, one address": {docker, "", "10.0.0.7:29092", refused, "mapping=29092:29092"},
		"listener on loopback":   {docker, "", "127.0.0.1:9092", refused, warning},
		"host does not resolve":  {docker, "", "[::]:9092", unresolved, warning},
	} {
		disk := memfs.New()
		if test.marker != "" {
			if err := disk.MkdirAll(test.marker, 0o755); err != nil {
				t.Fatal(err)
			}
		}
		var log strings.Builder
		advertised := config.Listener{Name: "PLAINTEXT", Host: "localhost", Port: 29092}
		bound := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(test.bound))
		check := AdvertisedCheck{
			Listeners: Set{{Listener: advertised, Socket: &Socket{addr: bound}}},
			FS:        disk,
			Environ:   []string{test.variable},
			Logger:    slog.New(slog.NewTextHandler(&log, nil)),
		}
		check.logUnreachable(advertised, test.err)
		got := log.String()
		if !strings.Contains(got, test.want) || strings.Contains(got, warning) != (test.want == warning) {
			t.Errorf("%s: the log has %q, want %s", name, got, test.want)
		}
	}
}
