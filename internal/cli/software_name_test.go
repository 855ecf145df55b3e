package cli_test

import (
	"io"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli"
	"moldau.dev/moldau/moldautest"
)

// An ApiVersions request without a client software name is invalid (KIP-511), and would show up in the broker's error
// metrics.
func TestCommandsSendClientSoftwareName(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t)
	const introduced = 3 // Version 3 is the first version of ApiVersions with a client software name.
	countRequests := func(name bool) *moldautest.Injected {
		return b.Inject(moldautest.Fault{Match: func(r kmsg.Request) bool {
			req := r.(*kmsg.ApiVersionsRequest)
			return req.Version >= introduced && (req.ClientSoftwareName == "moldau-cli") == name
		}}, "ApiVersions")
	}
	named, nameless := countRequests(true), countRequests(false)
	code := cli.Main([]string{"topics", "list", "-b", b.Addr()}, strings.NewReader(""), io.Discard, io.Discard)
	if code != 0 {
		t.Fatalf("exit code %d", code)
	}
	if named.Hits() == 0 || nameless.Hits() > 0 {
		t.Errorf("%d requests had a name and %d had none", named.Hits(), nameless.Hits())
	}
}
