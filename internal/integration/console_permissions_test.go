package integration

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/console"
	"moldau.dev/moldau/internal/service/servicetest"
)

// startStandaloneConsole starts a console that reaches a node only through the Kafka protocol, and returns its URL.
func startStandaloneConsole(t *testing.T, node *servicetest.Node) string {
	seed := []kgo.Opt{kgo.SeedBrokers(node.Kafka)}
	host := service.NewHost(service.Options{
		Config: config.HTTP{MaxRequestBytes: 1 << 20}, Services: service.Services{console.Definition()},
		Cluster: service.Cluster{
			ServiceOpts: seed, UserOpts: func(context.Context, string, netip.Addr) []kgo.Opt { return seed },
		},
	})
	t.Cleanup(host.Close)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host.Serve(service.Console, w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func readBody(t *testing.T, method, url string, body []byte) []byte {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(string(body)))
	must.OK(t, err)
	resp, err := servicetest.Client.Do(req)
	must.OK(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must.OK(t, err)
	return text
}

func TestOnlyCertainDenialsAreReported(t *testing.T) {
	t.Parallel()
	node := servicetest.Start(t, service.Services{console.Definition()}, 1, "allow.everyone.if.no.acl.found=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")[0]
	want := consoleRequester(t, node)
	want("POST topics/create?arg=orders", 200)
	want("POST acls/allow?arg=ANONYMOUS&arg=read&topic=orders&group=a+b", 200)
	want("POST acls/allow?arg=ANONYMOUS&arg=create&topic=team-&prefixed=true", 200)
	want("POST acls/allow?arg=other&arg=all&topic=*&transactional-id=t", 200)
	want("POST acls/allow?arg=ANONYMOUS&arg=alter,alter-configs&cluster=true", 200)
	want("POST acls/remove?arg=ANONYMOUS&arg=alter&cluster=true", 200)
	want(`POST denials ["write topic orders"]`, 200, "moldau acls allow User:ANONYMOUS write --topic orders -b ")
	want(`POST denials ["fly topic orders"]`, 422)
	want(`POST denials [`+strings.Repeat(`"alter cluster",`, console.MaxPermissions)+`"alter cluster"]`, 422)

	granted := []string{
		"read topic orders", "read subject orders-value", "read group a b", "create topic", "alter-configs cluster",
	}
	denied := []string{
		"write topic orders", "write subject orders-value", "delete group a b", "describe cluster", "delete cluster",
	}
	// The authorized operations of KIP-430 say nothing about these.
	deniedInNode := []string{"write topic", "write topic hidden", "write transactional-id t", "alter cluster"}
	all := slices.Concat(granted, denied, deniedInNode)
	deniedBy := func(url string) (permissions []string) {
		var denials []string
		must.OK(t, json.Unmarshal(readBody(t, "POST", url+"/api/v1/denials", must.Get(json.Marshal(all))(t)), &denials))
		for i, denial := range denials {
			if denial != "" {
				permissions = append(permissions, all[i])
			}
		}
		return permissions
	}
	loggedDenials := func() string {
		metrics := readBody(t, "GET", node.Console+"/metrics", nil)
		return regexp.MustCompile(`(?m)^moldau_authoriz.*denied.*`).FindString(string(metrics))
	}
	before := loggedDenials()
	if got, want := deniedBy(node.Console), slices.Concat(denied, deniedInNode); !slices.Equal(got, want) {
		t.Errorf("the node denies %q, want %q", got, want)
	}
	if after := loggedDenials(); before == "" || after != before {
		t.Errorf("the checks have changed the metric %q to %q", before, after)
	}
	if got := deniedBy(startStandaloneConsole(t, node)); !slices.Equal(got, denied) {
		t.Errorf("a standalone console denies %q, want %q", got, denied)
	}
}
