package integration

import (
	"bufio"
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/service/servicetest"
)

const recordsPath = v3 + "/topics/t/records"

func TestProduceAndReadRecords(t *testing.T) {
	t.Parallel()
	u := clientAt(t, startREST(t, 1, "log.retention.ms=-1")[0].REST)
	u.createTopic("t", 2)
	u.want("POST "+recordsPath+` {"partition_id":1,"timestamp":"2020-01-01T00:00:01Z",
		"headers":[{"name":"a","value":"eA=="},{"name":"n","value":null}],
		"key":{"type":"STRING","data":"k"},"value":{"type":"JSON","data":{"id":9007199254740993}}}
		{"partition_id":7,"value":null}
		{"partition_id":1,"timestamp":"2020-01-01T00:00:03Z","key":{"type":"BINARY","data":""}} {"broken`,
		200, `"error_code":200`, `"offset":0`, "40402", `"offset":1`, `"error_code":400`)
	u.withFormat("binary").want(`POST /topics/t/partitions/0 `+
		`{"records":[{"value":"/w==","timestamp":1577836802000,"headers":[{"key":"b","value":""}]}]}`, 200,
		`"offsets":[{"partition":0,"offset":0,"error_code":null,"error":null}]`)
	u.want("GET "+recordsPath, 200,
		`{"partition_id":1,"offset":0,"timestamp":"2020-01-01T00:00:01.000Z","headers":[{"name":"a","value":"eA==",`+
			`"text":"x"},{"name":"n","value":null}]`, `"data":{"id":9007199254740993}`,
		`{"name":"b","value":"","text":""}],"key":null,"value":{"type":"BINARY","data":"/w==","size":1}`,
		`"key":{"type":"STRING","data":"","size":0},"value":null`, `"end":true`)
	for query, seconds := range map[string]string{
		"from=2020-01-01T00:00:02Z": "23",
		"from=1":                    "3",
		"from=-1":                   "23",
		"from=latest&wait=20":       "",
		"partition=0":               "2",
		"key=k":                     "1",
		"key_base64=":               "3",
		"limit=2":                   "12",
		"filter=" + url.QueryEscape(`value.id == 9007199254740993 && headers.a == "x"`): "1",
		"filter=value.id==9007199254740992":                                             "",
		"format=ndjson":                                                                 "123",
		"cursor=" + jsonField(u.want("GET "+recordsPath+"?limit=1", 200, `"end":false`), "cursor"): "23",
		"format=sse&follow=false": "123",
	} {
		got := ""
		for _, rest := range strings.Split(u.want("GET "+recordsPath+"?"+query, 200), "T00:00:0")[1:] {
			got += rest[:1]
		}
		if got != seconds {
			t.Errorf("%s: got records %q, want %q", query, got, seconds)
		}
	}
	for _, query := range []string{"from=x", "cursor=AAAAAAAA", "filter=(", "filter=a;b", "limit=x", "format=xml"} {
		u.want("GET "+recordsPath+"?"+query, 400)
	}
	u.want("GET "+recordsPath+"?partition=2", 404)
	u.want("GET "+recordsPath+"?text=true&max_bytes=6&limit=1", 200, `"offset":"0"`,
		`"data":"{\"id\":","size":23,"truncated":true`)

	u.createTopic("copy", 2)
	u.want("POST "+v3+"/topics/copy/records "+u.want("GET "+recordsPath+"?format=ndjson&type=BINARY", 200),
		200, "!message")
	u.want("GET "+v3+"/topics/t/compare?with=copy", 200,
		`"changed":0,"configs":[],"differences":[],"equal":1,"keyless_left":1`)
	u.want("POST "+v3+`/topics/copy/records:batch `+
		`{"entries":[{"id":"a","key":{"type":"STRING","data":"k"},"value":{"type":"JSON","data":1}},{"id":"b",`+
		`"value":{"type":"X","data":1}}]}`,
		207, `"failures":[{"error_code":400,"id":"b"`, `"successes"`, `"id":"a"`)
	u.want("GET "+v3+"/topics/t/compare?with=copy", 200, `"data":"k"`, `"kind":"changed"`)
}

func TestProduceWorksAfterTopicIsAlteredOrRecreated(t *testing.T) {
	t.Parallel()
	u := clientAt(t, startREST(t, 1)[0].REST).withFormat("json")
	u.want(`POST /topics/t {"records":[{"value":1}]}`, 200, `"offset":0`)
	u.want("PATCH "+v3+`/topics/t {"partitions_count":2}`, 200)
	u.want(`POST /topics/t {"records":[{"value":1,"partition":1}]}`, 200, `"partition":1,"offset":0`)
	cursor := jsonField(u.want("GET "+recordsPath, 200), "cursor")
	u.want("DELETE "+v3+"/topics/t", 204)
	u.createTopic("t", 1)
	u.want(`POST /topics/t {"records":[{"value":1}]}`, 200, `"offset":0`)
	u.want("GET "+recordsPath+"?cursor="+cursor, 400, "re-created")

	large := `POST /topics/t {"records":[{"value":"` + strings.Repeat("x", 5<<20) + `"}]}`
	u.want(large, 200, "50002", "MESSAGE_TOO_LARGE")
	u.want("PUT "+v3+`/topics/t/configs/max.message.bytes {"value":9000000}`, 204)
	u.await(large, 200, `"offset":1`)
	u.want("GET "+recordsPath+"?max_bytes=3&format=ndjson", 200, `"data":"\"xx","size":5242882,"truncated":true`)
}

func TestRequestBodySizeIsLimited(t *testing.T) {
	t.Parallel()
	u := clientAt(t, startREST(t, 1, "moldau.http.max.request.bytes=100000")[0].REST)
	record := func(size int) string { return `{"value":{"type":"STRING","data":"` + strings.Repeat("x", size) + `"}}` }
	for _, path := range []string{"/topics/t", "/topics/%2Fv3%2Fclusters%2Frecords"} {
		// The size limit must also apply to a path whose escaped slashes make it resemble the streaming produce
		// endpoint.
		u.want("POST "+path+" "+record(100_000), 413, "moldau.http.max.request.bytes")
	}
	u.want("POST "+recordsPath+" "+strings.Repeat(record(90_000), 10)+strings.Repeat(record(10), 3000)+record(200_000),
		200, `"offset":3009`, `"error_code":413`)
}

func TestRequestsThatWouldUseExcessiveMemoryAreRejected(t *testing.T) {
	t.Parallel()
	u := clientAt(t, startREST(t, 1)[0].REST)
	// A long X-Forwarded-Prefix header is rejected, because every link in the response repeats it.
	u.with("X-Forwarded-Prefix", strings.Repeat("p", 2000)).want("GET "+v3, 431)
	u.want(`POST /consumers/g {"name":"i"}`, 200)
	u.want("POST "+instancePath+`/subscription {"topic_pattern":"(abcdefgh){999}"}`, 422, "repetitions")
	u.want("POST "+instancePath+`/assignments {"partitions":[{"topic":"`+strings.Repeat("t", 300_000)+`"}]}`, 413)
	headers := `{"value":"","headers":[{}` + strings.Repeat(",{}", 99_999) + "]}"
	u.want(`POST /topics/t {"records":[`+strings.Repeat(headers+",", 5)+headers+"]}", 413, "headers")
}

func TestEventStreamResumesAtAnotherNode(t *testing.T) {
	t.Parallel()
	nodes := startREST(t, 2)
	clientAt(t, nodes[0].REST).createTopic("t", 4)
	awaitTopic(t, nodes)
	in, out := io.Pipe()
	defer out.Close()
	send := func(n int) { fmt.Fprintf(out, `{"partition_id":%d,"value":{"type":"STRING","data":"r%d"}}`, n%4, n) }
	go send(0)
	reports, err := servicetest.Client.Post(nodes[0].REST+recordsPath, "application/json", in)
	if err != nil {
		t.Fatal(err)
	}
	defer reports.Body.Close()
	id := ""
	for n := 0; n < 8; n += 2 {
		events := clientAt(t, nodes[n/2%2].REST).with("Accept", "text/event-stream", "Last-Event-ID", id).
			open("GET " + recordsPath)
		lines := bufio.NewScanner(events.Body)
		for next := n; next < n+2; {
			// Read two records: one that was produced before the stream opened and one that is produced while it is
			// open.
			if !lines.Scan() {
				t.Fatalf("the stream ended before r%d", next)
			}
			if value, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
				id = value
			} else if strings.Contains(lines.Text(), "partition_id") {
				if !strings.Contains(lines.Text(), fmt.Sprintf(`"r%d"`, next)) {
					t.Fatalf("want r%d, got %s", next, lines.Text())
				}
				next++
				send(next)
			}
		}
		events.Body.Close()
	}
}

func TestFieldMasksApplyToEveryReadEndpoint(t *testing.T) {
	t.Parallel()
	u := clientAt(t, startREST(t, 1, "moldau.http.masked.fields=t*:value.card,t:key,t:headers.token")[0].REST)
	u.withFormat("json").want(`POST /topics/t `+
		`{"records":[{"key":"secret","value":{"n":1,"card":"secret"},"headers":[{"key":"token","value":"c2VjcmV0"}]},`+
		`{"value":"secret"}]}`, 200)
	for _, query := range []string{"", "type=BINARY", "format=ndjson&text=true", "format=sse&follow=false"} {
		u.want("GET "+recordsPath+"?"+query, 200, `"masked":true`, "!secret", "!c2VjcmV0", "!BINARY")
	}
	u.want("GET "+recordsPath+"?filter="+
		url.QueryEscape(`key contains "sec" || headers.token == "secret" || value.card == "secret"`), 200, `"data":[]`)
	u.want("GET "+recordsPath+"?key=secret", 403)
	u.want("GET "+v3+"/topics/other/compare?with=t", 403)
	u.want("POST "+recordsPath+" "+u.want("GET "+recordsPath+"?format=ndjson", 200), 200, "42206", "!offset")
	for format, want := range map[string]string{
		"json":   `"key":"***","value":{"n":1,"card":"***"}`,
		"binary": `"key":"Kioq","value":"eyJuIjoxLCJjYXJkIjoiKioqIn0="`,
	} {
		u.want(`POST /consumers/`+format+` {"name":"i","auto.offset.reset":"earliest","format":"`+format+`"}`, 200)
		u.want(`POST /consumers/`+format+`/instances/i/assignments {"partitions":[{"topic":"t","partition":0}]}`, 204)
		u.want(`GET /consumers/`+format+`/instances/i/records?timeout=20000`, 200, want, "!secret", "!c2VjcmV0")
	}
}
