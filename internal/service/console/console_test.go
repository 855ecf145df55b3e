package console

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	cliadmin "moldau.dev/moldau/internal/cli/admin"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/servicetest"
)

// start starts a console and returns a function that sends it a request of the form "METHOD path [body]". The function
// checks the status, and that the response contains each text. A text that starts with "!" must be absent.
func start(t *testing.T, settings ...string) func(request string, status int, texts ...string) {
	return requester(t, servicetest.Start(t, service.Services{Definition()}, 1, settings...)[0])
}

// requester returns a function that sends an HTTP request to the node's console and checks the status and body of the
// response.
func requester(t *testing.T, node *servicetest.Node) func(request string, status int, texts ...string) {
	return func(request string, status int, texts ...string) {
		t.Helper()
		parts := append(strings.SplitN(request, " ", 3), "")
		if !strings.HasPrefix(parts[1], "/") {
			parts[1] = "/api/v1/" + parts[1]
		}
		req, _ := http.NewRequest(parts[0],
			fmt.Sprint("http://127.0.0.1:", node.HTTPAddr().(*net.TCPAddr).Port, parts[1]), strings.NewReader(parts[2]))
		resp, err := servicetest.Client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		if resp.StatusCode != status || slices.ContainsFunc(texts, func(text string) bool {
			text, absent := strings.CutPrefix(text, "!")
			return strings.Contains(fmt.Sprint(resp.Header, string(body)), text) == absent
		}) {
			t.Errorf("%s: %d %.600s\nwant %d %q", request, resp.StatusCode, body, status, texts)
		}
	}
}

func TestListsShowChangesImmediately(t *testing.T) {
	t.Parallel()
	want := start(t)
	want("GET /", 200, "User:ANONYMOUS", "default-src 'self'")
	want("GET /app.js", 200, "text/javascript")
	want("GET /nothing", 404)
	want("GET overview", 200, `"topics":0`, `"behind":[]`, "!healthError")
	want("POST topics/create?arg=a&arg=b&partitions=2", 200, "!problem")
	want("POST topics/create?arg=a&arg=c&partitions=3", 200, "TOPIC_ALREADY_EXISTS", `"problem"`)
	want("GET topics?sort=partitions", 200, `"rows":[{"topic":"c"`, `"total":3`)
	want("GET topics?q=B&page=9", 200, `"rows":[{"topic":"b"`, `"first":0,"total":1`)
	want("GET topics?sort=colour", 400, "partitions")
	want("GET topics/describe?arg=d", 404, "there is no topic")
	want("GET groups/reset?arg=g&topic=a&to-earliest=true&dry-run=true", 200, "would be moved")
	want(`POST groups/reset?arg=g&from-file=- {"input":"a,1,0"}`, 200, `"moved"`)
	want("GET groups/explain?arg=g", 200, "The group keeps up")
	want("GET groups?topic=a", 200, `"group":"g"`)
	want("GET groups?topic=b", 200, `"total":0`)
	want("POST topics/delete?arg=c", 200, "deleted")
	want("GET topics", 200, `"total":2`, "!__consumer_offsets")
}

func TestSuggestedCommandsNameTheCluster(t *testing.T) {
	t.Parallel()
	want := start(t)
	want("GET /", 200, "&#34;brokers&#34;:&#34;127.0.0.1:")
	want("GET topics/describe?arg=nothing", 404, "moldau topics list -b 127.0.0.1:")
}

func TestSuggestedHealthCommandIncludesBootstrapServer(t *testing.T) {
	t.Parallel()
	nodes := servicetest.Start(t, service.Services{Definition()}, 2)
	nodes[1].Stop()
	client, err := kgo.NewClient(kgo.SeedBrokers(nodes[0].Kafka))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for brokers := 2; brokers > 1; { // Wait until the remaining broker has learned of the shutdown.
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client.SeedBrokers()[0])
		if err != nil {
			t.Fatal(err)
		}
		brokers = len(resp.Brokers)
	}
	requester(t, nodes[0])("GET overview", 200, "'moldau topics list --unhealthy -b "+nodes[0].Kafka+"'")
}

func TestUnsupportedOperationsAndParametersAreRejected(t *testing.T) {
	t.Parallel()
	want := start(t, "moldau.http.read.only=true")
	want("POST quorum/remove?arg=1", 404)
	for _, flag := range []string{
		"brokers=elsewhere:1", "command-config=/etc/passwd", "property=a=b", "from-file=/etc/passwd", "from-file%3D-=x",
		"dry-run=false",
	} {
		want("GET groups/reset?arg=g&dry-run=true&"+flag, 400, "does not take")
	}
	want("GET topics/describe?arg=--command-config=/etc/passwd", 404, "there is no topic")
	for name, cmd := range operations() {
		if path := strings.Replace(name, " ", "/", 1); cmd.mutates {
			want("GET "+path, 405)
			want("POST "+path, 403, "moldau.http.read.only")
		}
	}
}

func TestConsoleIsDisabledByDefaultOnPublicListener(t *testing.T) {
	t.Parallel()
	want := start(t, "moldau.http.listener=0.0.0.0:0")
	want("GET /metrics", 200)
	want("GET /", 200, "moldau.console.enable=true")
	want("GET topics", 404)
	want("GET /rest/topics", 404, "!error_code")
	start(t, "moldau.http.listener=0.0.0.0:0", "moldau.console.enable=true")("GET topics", 200)
}

func TestAuthorizationErrorIncludesMissingACL(t *testing.T) {
	t.Parallel()
	want := start(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true")
	want("POST topics/create?arg=seen&arg=hidden", 200)
	want("POST groups/reset?arg=g&topic=seen&to-earliest=true", 200, "!problem")
	want("POST groups/reset?arg=h&topic=hidden&to-earliest=true", 200, "!problem")
	want("POST acls/allow?arg=ANONYMOUS&arg=describe&topic=seen", 200)
	want("POST acls/allow?arg=other&arg=all&topic=hidden", 200)
	want("POST topics/add-partitions?arg=seen&to=2", 403, "User:ANONYMOUS", "ALTER on topic seen")
	want("GET configs/describe?arg=topic&arg=seen", 403, "DESCRIBE_CONFIGS on topic seen")
	want("GET topics/describe?arg=seen", 200, "!problem")
	want("GET topics/describe?arg=hidden", 403, "DESCRIBE on topic hidden")
	want("GET groups/explain?arg=g", 403, "READ", "topic seen")
	want("GET groups/explain?arg=h", 200, "!hidden")
	want("GET topics", 200, "seen", "!hidden")
	want("GET overview", 200, `"history"`)
	want("POST acls/allow?arg=other&arg=all&cluster=true", 200)
	want("GET overview", 200, `!"history"`)
}

func TestOperationsMatchCLICommandsAndFlags(t *testing.T) {
	root := new(cobra.Command)
	root.AddCommand(cliadmin.New(cmdline.NewEnv(nil, nil, nil))...)
	for name, c := range operations() {
		cmd, rest, err := root.Find(strings.Fields(name))
		if err != nil || len(rest) > 0 {
			t.Errorf("there is no command %s", name)
			continue
		}
		for _, flag := range c.params {
			flag, _, _ = strings.Cut(flag, "=")
			if cmd.Flag(flag) == nil {
				t.Errorf("%s has no --%s", name, flag)
			}
		}
		if !c.mutates && (cmd.Flag("yes") != nil || cmd.Flag("dry-run") != nil) {
			t.Errorf("%s has --yes or --dry-run, but is not marked as mutating", name)
		}
	}
}

func TestRatesAreComputedFromConsecutiveSnapshots(t *testing.T) {
	var v *view
	observe := func(second, written, position int64) string {
		s := &admin.Snapshot{Topics: []admin.TopicSnapshot{{Written: written}}, Groups: []admin.GroupSnapshot{
			{Topics: map[string]admin.TopicProgress{"": {Position: position, Lag: written - position}}},
		}}
		v = newView(s, time.Unix(second, 0), v)
		return fmt.Sprint(orZero(v.topics[0].In), orZero(v.topics[0].Out), orZero(v.groups[0].Trend), len(v.traffic))
	}
	got := []string{observe(0, 100, 100), observe(10, 200, 160), observe(30, 200, 0), observe(9000, 900, 0)}
	if want := []string{"0 0 0 0", "10 6 4 1", "0 0 8 2", "0 0 0 0"}; !slices.Equal(got, want) {
		t.Errorf("in, out, trend, points: got %q, want %q", got, want)
	}
}

func TestEmbeddedUIFilesMatchSourcesAndSizeLimit(t *testing.T) {
	files := []string{"ui/package.json"}
	filepath.WalkDir("ui/src", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && d.Name()[0] != '.' {
			files = append(files, path)
		}
		return err
	})
	sum := sha256.New()
	for _, file := range slices.Sorted(slices.Values(files)) {
		text, _ := os.ReadFile(file)
		sum.Write(text)
	}
	assets, err := readAssets()
	if err != nil || string(assets["sources.sha256"].plain) != fmt.Sprintf("%x\n", sum.Sum(nil)) {
		t.Errorf("dist is outdated relative to internal/service/console/ui: run make console (%v)", err)
	}
	// Only the pages of a streams application, of SQL, of connectors, of a queue and of the data flow load these files.
	for name, limit := range map[string]int{"diagram.js": 2_500, "editors.js": 16_500} {
		if size := len(assets[name].gzipped()); size > limit {
			t.Errorf("the compressed %s has %d bytes, want at most %d", name, size, limit)
		}
		delete(assets, name)
	}
	size := 0
	for _, a := range assets {
		size += len(a.gzipped())
	}
	if size > 87_000 {
		t.Errorf("the compressed assets have %d bytes, want at most 87000 so that a page loads quickly", size)
	}
}
