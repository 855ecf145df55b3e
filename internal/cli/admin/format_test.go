package admin

import (
	"bytes"
	"cmp"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

func TestReadableSuffixFormatsDurationsAndSizes(t *testing.T) {
	for _, test := range []struct{ key, value, want string }{
		{"retention.ms", "604800000", " (7d)"},
		{"retention.ms", "-1", ""},
		{"flush.ms", "9223372036854775807", ""},
		{"segment.bytes", "1073741824", " (1.0 GiB)"},
		{"max.message.bytes", "500", ""},
		{"min.insync.replicas", "100000", ""},
		{"retention.ms", "soon", ""},
	} {
		if got := readableSuffix(test.key, test.value); got != test.want {
			t.Errorf("%s=%s: got %q, want %q", test.key, test.value, got, test.want)
		}
	}
}

func TestTablesPrintNoControlCharacters(t *testing.T) {
	const hostile = "\x1b]0;title\a"
	var out bytes.Buffer
	s := &session{commandGroup: &commandGroup{env: cmdline.NewEnv(nil, &out, &out)}}
	var warned admin.TableDescription
	warned.MetadataLocation, warned.PartitionedBy, warned.LastRowError = "m", hostile, hostile
	warned.Warnings = []string{hostile}
	failed := warned
	failed.Errors = []admin.TableError{{Error: hostile}}
	if err := cmp.Or(s.writeTables([]admin.Table{warned.Table, failed.Table}), s.writeTable(&failed)); err != nil {
		t.Fatal(err)
	}
	if bytes.ContainsAny(out.Bytes(), "\x1b\a") {
		t.Errorf("the output is %q", &out)
	}
}

func TestPlainTextStripsHTML(t *testing.T) {
	const doc = "How <code>long</code>:\n<ul><li>a &lt; b</li><li>c</li></ul>"
	if got, want := plainText(doc), "How long: - a < b - c"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestTopicHealthShowsOfflineAndUnderReplicatedCounts(t *testing.T) {
	env := cmdline.NewEnv(nil, new(bytes.Buffer), new(bytes.Buffer))
	for health, want := range map[admin.TopicHealth]string{
		{}:                               "ok",
		{UnderReplicated: 1}:             "1 partition under-replicated",
		{Offline: 2}:                     "2 partitions offline",
		{Offline: 1, UnderReplicated: 1}: "1 partition offline, 1 under-replicated",
	} {
		if got := paintTopicHealth(env, health); got != want {
			t.Errorf("%+v: got %q, want %q", health, got, want)
		}
	}
}

func TestBackupWarnsOfDamageInCoveredTopics(t *testing.T) {
	damaged := []storetag.Damage{{Topic: "orders"}, {Topic: "orders", Partition: 1}, {Topic: "deleted"}}
	if got := damageWarning([]string{"events", "orders"}, damaged); !strings.Contains(got, "of orders, whose") {
		t.Errorf("got %q, want a warning about orders", got)
	}
	if got := damageWarning([]string{"events"}, damaged); got != "" {
		t.Errorf("got %q for an intact topic", got)
	}
}

func TestStoreStatusNamesTopicsWithDiscardedSegments(t *testing.T) {
	partition := storetag.PartitionStatus{Topic: "profiles", Usage: storetag.Usage{DiscardedSegments: 1}}
	topics := storetag.Summarize([]storetag.PartitionStatus{{Topic: "orders"}, partition, partition})
	notes := storeNotes(&admin.StoreStatus{Topics: topics})
	if len(notes) != 1 || !strings.HasPrefix(notes[0], "Topic profiles: the store keeps 2 segments") {
		t.Errorf("got the notes %q", notes)
	}
}

func TestStoreStatusNamesDisklessProblemsOnlyWithDisklessTopics(t *testing.T) {
	diskless := &storetag.DisklessStatus{Suspended: "read-only", Cleanup: &storetag.DisklessCleanup{Error: "denied"}}
	status := &admin.StoreStatus{Brokers: []admin.BrokerStore{{Broker: 1, Diskless: diskless}, {Broker: 2}}}
	if got := storeNotes(status); len(got) > 0 {
		t.Errorf("without diskless topics, the notes are %q", got)
	}
	status.Topics = []storetag.TopicStatus{{Usage: storetag.Usage{DisklessPartitions: 1}}}
	want := "Broker 1 writes diskless topics to disk: read-only\nBroker 1 cannot delete unused objects: denied"
	if got := strings.Join(storeNotes(status), "\n"); got != want {
		t.Errorf("the notes are %q, want %q", got, want)
	}
}

func TestStoreStatusNamesTheCommandThatDeletesOrphans(t *testing.T) {
	check := &storetag.CheckStatus{Orphans: 3, DeletedOrphans: 1}
	status := &admin.StoreStatus{Brokers: []admin.BrokerStore{{Check: check}}}
	got := strings.Join(storeNotes(status), "\n")
	if !strings.Contains(got, "2 orphans") || !strings.Contains(got, "--delete-orphans") {
		t.Errorf("got the notes %q", got)
	}
	check.DeletedOrphans = 3
	if got := storeNotes(status); len(got) > 0 {
		t.Errorf("got the notes %q although all orphans are deleted", got)
	}
}

func TestStoreCommandsShowNoZeroWithoutEvidence(t *testing.T) {
	var out strings.Builder
	s := &session{commandGroup: &commandGroup{env: cmdline.NewEnv(nil, &out, &out)}}
	check := &admin.StoreCheck{CheckStatus: storetag.CheckStatus{Error: "denied", Verdict: verdict.Unknownf("denied")}}
	must.OK(t, s.writeStoreCheck(check))
	topics := []storetag.TopicStatus{{Topic: "orders", Usage: storetag.Usage{UnknownPartitions: 1}}}
	must.OK(t, s.tieredTopicsTable(topics).Write())
	if got := strings.Count(out.String(), "unknown"); got != 7 || strings.Contains(out.String(), "0 B") {
		t.Errorf("got:\n%s", &out)
	}
	notes := storeNotes(&admin.StoreStatus{Brokers: []admin.BrokerStore{{Check: &check.CheckStatus}}})
	if len(notes) != 1 || !strings.Contains(notes[0], "incomplete") {
		t.Errorf("got the notes %q", notes)
	}
	// The list of damage is empty if the user may not describe the damaged topics.
	for result, want := range map[verdict.Result]int{verdict.Proven: 0, verdict.Disproven: 1, verdict.Unknown: 4} {
		check.Verdict.Result = result
		if got := cmdline.ExitCode(s.concludeStoreCheck(check)); got != want {
			t.Errorf("a check that is %v exits with %d, want %d", result, got, want)
		}
	}
}
