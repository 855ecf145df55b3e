package grouptest

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// RunScript runs a datadriven file against the group "g". Each directive's output is followed by the types of the
// records written, with a minus sign for tombstones. Directives other than the following are passed to custom:
//
//	topics NAME=PARTITIONS ...    create or grow topics, or delete them if PARTITIONS is 0
//	configure KEY=VALUE ...       change the group's configuration
//	wait DURATION                 advance the clock
//	failover                      fail over with a compacted log
//	delete-group
func (s *Harness) RunScript(path string, custom func(d *datadriven.TestData) string) {
	datadriven.RunTest(s.T, path, func(t *testing.T, d *datadriven.TestData) (out string) {
		switch d.Cmd {
		case "topics":
			for _, arg := range d.CmdArgs {
				var n int
				arg.Scan(t, 0, &n)
				if n == 0 {
					s.DeleteTopic(arg.Key)
				} else {
					s.EnsureTopic(arg.Key, int32(n))
				}
			}
		case "configure":
			for _, arg := range d.CmdArgs {
				s.Configure("g", arg.Key, arg.Vals[0])
			}
		case "wait":
			duration, err := time.ParseDuration(d.CmdArgs[0].Key)
			s.Must(err)
			time.Sleep(duration)
		case "failover":
			s.Failover(1)
		case "delete-group":
			out = protocol.ErrorName(s.DeleteGroups(t.Context(), []string{"g"})[0].ErrorCode)
		default:
			out = custom(d)
		}
		for i, r := range s.NewRecords() {
			if i == 0 {
				out = strings.TrimSpace(out) + "\nwrites"
			}
			if r.Value == nil {
				r.Type = -r.Type
			}
			out += fmt.Sprintf(" %d%s", r.Type, r.Name)
		}
		return strings.TrimSpace(out)
	})
}

// Values returns the values of a directive's argument, or nil if the argument is absent.
func Values(d *datadriven.TestData, key string) []string {
	for _, arg := range d.CmdArgs {
		if arg.Key == key {
			return arg.Vals
		}
	}
	return nil
}

// ReplayCapture replays requests captured from Apache Kafka at their original times. It compares the responses, and the
// sequence of records for each key, with Kafka's. It ignores numeric fields whose names match ignored, and responses
// for which serve returns nil. It also checks that each of Kafka's records re-encodes to the same bytes. The file has
// these lines, with bytes in hex:
//
//	request MILLISECONDS KEY VERSION CLIENT BODY RESPONSE
//	record KEY [VALUE]
func (s *Harness) ReplayCapture(path, ignored string, serve func(group.Client, kmsg.Request) kmsg.Response) {
	text, err := os.ReadFile(path)
	s.Must(err)
	mask, start := regexp.MustCompile(`"(`+ignored+`)": -?\d+`), time.Now()
	show := func(v any) string {
		if resp, ok := v.(kmsg.Response); ok && s.options.Normalize != nil {
			s.options.Normalize(resp)
		}
		shown, err := json.MarshalIndent(v, "", "")
		s.Must(err)
		return mask.ReplaceAllString(string(shown), "$1")
	}
	want, got := map[string][]string{}, map[string][]string{}
	add := func(to map[string][]string, r common.Record) {
		key, value := fmt.Sprint(r.Type, " ", r.Group, " ", r.Name), show(r.Value)
		if n := len(to[key]); n == 0 || to[key][n-1] != value {
			to[key] = append(to[key], value)
		}
	}
	for line := range strings.Lines(string(text)) {
		switch fields := strings.Fields(line); fields[0] {
		case "record":
			add(want, s.decodeCapturedRecord(fields[1:]))
		case "request":
			var (
				at             time.Duration
				key, version   int16
				body, response []byte
				client         = group.Client{Host: "/127.0.0.1"}
			)
			_, err := fmt.Sscanf(line, "request %d %d %d %s %x %x", &at, &key, &version, &client.ID, &body, &response)
			s.Must(err)
			req := kmsg.RequestForKey(key)
			req.SetVersion(version)
			s.Must(req.ReadFrom(body))
			time.Sleep(at*time.Millisecond - time.Since(start))
			synctest.Wait()
			if resp, theirs, ours := serve(client, req), req.ResponseKind(), req.ResponseKind(); resp != nil {
				s.Must(theirs.ReadFrom(response))
				s.Must(ours.ReadFrom(resp.AppendTo(nil)))
				if diff := cmp.Diff(show(theirs), show(ours)); diff != "" {
					s.T.Errorf("response at %d ms (-Apache Kafka, +Moldau):\n%s", at, diff)
				}
			}
		}
	}
	for _, r := range s.NewRecords() {
		add(got, r)
	}
	if diff := cmp.Diff(want, got); diff != "" || len(want) == 0 {
		s.T.Errorf("the records (-Apache Kafka, +Moldau):\n%s", diff)
	}
}

func (s *Harness) decodeCapturedRecord(fields []string) common.Record {
	var raw [2][]byte
	for i, field := range fields {
		var err error
		raw[i], err = hex.DecodeString(field)
		s.Must(err)
	}
	format, _ := s.formatOf(raw[0])
	r, err := format.Decode(raw[0], raw[1])
	s.Must(err)
	if key, value := format.Encode(r); !cmp.Equal(raw, [2][]byte{key, value}) {
		s.T.Errorf("%s %x is encoded as %x %x", format.Name, raw, key, value)
	}
	return r
}
