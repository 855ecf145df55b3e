package settings

import (
	"log/slog"
	"net/netip"
	"testing"
)

func TestConnectionLimitOfHostNameAppliesToItsAddresses(t *testing.T) {
	for want, limits := range map[int]map[string]int{7: {"localhost": 7}, 3: {"localhost": 7, "127.0.0.1": 3}} {
		got := resolveHosts(limits, slog.New(slog.DiscardHandler))
		if got[netip.MustParseAddr("127.0.0.1")] != want {
			t.Errorf("%v: got %v, want the limit %d for 127.0.0.1", limits, got, want)
		}
	}
}
