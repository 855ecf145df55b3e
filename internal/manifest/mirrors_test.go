package manifest

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// standby returns a cluster whose mirror east has copied a topic, an ACL and a connector.
func standby(t *testing.T, topics mirrortag.State) *state {
	have := withACLs(t, acl.Policy{}, "[{principal: a, operations: describe, topics: orders, mirrors: east}]")
	have.topics = map[string]*topicState{"local": {}, "orders": {
		admin.TopicLayout{Partitions: 2}, settingsState{values: map[string]string{"retention.ms": "5"}},
	}}
	have.connectors = map[string]*connectorState{"copied": {}}
	have.setMirrors(mirrortag.Mirror{
		Spec: mirrortag.Spec{
			Name: "east", ACLs: true, Source: map[string]string{bootstrapKey: "a:1", "password": mirrortag.Hidden},
		},
		IsStopped: topics == mirrortag.Stopped,
		Topics:    []mirrortag.Topic{{Name: "orders", State: topics}, {Name: kafka.ConnectConfigTopic, State: topics}},
	})
	return have
}

func TestDiffBeforeAndAfterAFailover(t *testing.T) {
	const east = "mirrors: [{name: east, acls: true, "
	for _, test := range []struct {
		file  string
		prune []Kind
		// before and after have a prefix of each change, warning and problem. If after is nil, it equals before.
		before, after []string
	}{
		{file: "topics: []", prune: []Kind{Topics}, before: []string{"delete topic local"}},
		{file: "topics: [{name: orders}]", prune: []Kind{TopicSettings}},
		{file: "topics: [{name: orders, settings: {min.insync.replicas: 2}}]", before: []string{"update topic"}},
		{
			file:   "topics: [{name: orders, partitions: 3, settings: {retention.ms: 6}}]",
			before: []string{"topic orders keeps these values, because mirror east copies them: partitions, retention"},
			after:  []string{"update topic orders"},
		},
		{file: "acls: []", prune: []Kind{ACLs}, before: []string{"delete ACL", "pruning keeps 1 ACL"}},
		{
			file: "connectors: [{name: a, config: {connector.class: A}}]", prune: []Kind{Connectors},
			before: []string{"the section connectors is not applied"},
			after:  []string{"create connector a", "the section connectors is not pruned"},
		},
		{
			file: "mirrors: []", prune: []Kind{Mirrors},
			before: []string{"mirror east is not pruned"}, after: []string{"delete mirror east"},
		},
		{
			file:   east + "source: {bootstrap.servers: 'a:1'}, secretEnv: {password: SET}}]",
			before: []string{"password of mirror east cannot be compared"},
		},
		{
			file:   east + "source: {bootstrap.servers: 'b:1'}, secretEnv: {password: UNSET}}]",
			before: []string{"mirror east keeps its password", "dir/f:1: the source of mirror east can change only"},
			after:  []string{"mirror east keeps its password", "mirror east is not changed"},
		},
		{
			file:   "mirrors: [{name: west, source: {bootstrap.servers: 'b:1'}}]\nschemas: [{compatibility: FULL}]",
			before: []string{"update", "create mirror west", "dir/f:1: the new mirror west cannot copy schemas"},
		},
	} {
		if test.after == nil {
			test.after = test.before
		}
		wants := map[mirrortag.State][]string{mirrortag.Mirroring: test.before, mirrortag.Stopped: test.after}
		for topics, want := range wants {
			got := describePlan(diff(must.Get(parseText(test.file))(t), standby(t, topics), Options{Prune: test.prune}))
			if !slices.EqualFunc(got, want, strings.HasPrefix) {
				t.Errorf("%s, while %s:\n got %q\nwant %q", test.file, topics, got, want)
			}
		}
	}
}

func TestEveryFieldOfAMirrorIsComparedAndExported(t *testing.T) {
	spec := must.Get(parseText(`mirrors: [{name: east, source: {bootstrap.servers: "a:1"}, topics: ['a{1,2}', b],
		excludeTopics: c, groups: d, excludeGroups: e, acls: true, skipSchemas: true, skipDefinitions: true,
		throttle: 1MB, replicationFactor: 2, syncInterval: 1500ms, allowMissedDeletes: true}]`))(t).Mirrors[0].spec
	for _, field := range reflect.VisibleFields(reflect.TypeOf(spec)) {
		other := spec
		reflect.ValueOf(&other).Elem().FieldByIndex(field.Index).SetZero()
		if field.Name != "Name" && field.Name != "Source" && len(mirrorOptions(&spec, &other)) == 0 {
			t.Errorf("the field %s is not parsed or not compared", field.Name)
		}
	}
	var text strings.Builder
	exported := Manifest{Mirrors: List[Mirror]{exportMirror(spec, variableNames{})}}
	must.OK(t, exported.WriteYAML(&text))
	if got := must.Get(parseText(text.String()))(t).Mirrors[0].spec; !reflect.DeepEqual(got, spec) {
		t.Errorf("got %+v, want %+v", got, spec)
	}
}
