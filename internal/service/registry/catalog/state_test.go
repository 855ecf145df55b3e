package catalog

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/schema"
)

// topic simulates _schemas, together with the state of a registry that has replayed every record.
type topic struct {
	*State
	records []Record
}

func (t *topic) append(records ...Record) {
	t.State, _ = t.Replay(records)
	t.records = append(t.records, records...)
}

func (t *topic) do(decide func(*View) error) error {
	v := &View{State: t.State, Parse: schema.Parse}
	err := decide(v)
	if err == nil {
		t.append(v.Records()...)
	}
	return err
}

// compacted returns the state that a registry would load from the fully compacted topic.
func (t *topic) compacted() *State {
	var kept []Record
	seen := map[string]bool{}
	for _, r := range slices.Backward(t.records) {
		if !seen[string(r.Key)] && r.Value != nil {
			kept = append(kept, r)
		}
		seen[string(r.Key)] = true
	}
	slices.Reverse(kept)
	s, _ := new(State).Replay(kept)
	return s
}

func describe(s *State) string {
	return string(marshal([]any{
		s.subjects, s.highestIDs, s.configs, s.modes, s.contexts, s.size, len(s.ids), len(s.guids),
	}))
}

func fixed(size int) Proposal {
	return Proposal{Content: Content{Schema: fmt.Sprintf(`{"type":"fixed","name":"F","size":%d}`, size)}, Force: true}
}

// legacyTopic returns a topic with records from several versions of Confluent's registry.
func legacyTopic() *topic {
	t := &topic{State: new(State)}
	for _, r := range [][2]string{
		{`{"keytype":"NOOP","magic":0}`},
		{
			`{"subject":"a","version":1,"magic":0,"keytype":"SCHEMA"}`,
			`{"subject":"a","version":1,"id":21,"schema":"{\"type\": \"string\"}"}`,
		},
		{
			`{"keytype":"SCHEMA","subject":"a","version":1,"magic":0}`,
			`{"subject":"a","version":1,"id":21,"schema":"{\"type\": \"string\"}","deleted":false}`,
		},
		{`{"keytype":"CONFIG","subject":null,"magic":0}`, `{"compatibilityLevel":"FULL"}`},
		{
			`{"keytype":"SCHEMA","subject":"b","version":1,"magic":0}`,
			`{"subject":"b","version":1,"id":22,"schema":"\"int\""}`,
		},
		// This tombstone deletes the previous record, but its key has different bytes. Log compaction would therefore
		// remove the tombstone and keep the deleted value.
		{`{"keytype":"SCHEMA","subject":"b","version":1,"magic":1}`},
		{
			`{"keytype":"SCHEMA","subject":"c","version":1,"magic":1}`,
			`{"subject":"c","version":1,"id":3,"schemaType":"AVRO","schema":"\"long\"","deleted":true,"ts":1}`,
		},
		{`{"keytype":"CLEAR_SUBJECT","subject":"c","magic":0}`, `{"subject":"c"}`},
		{`{"keytype":"ASSOC","tenant":"default","subject":"a","magic":0}`, `{}`},
		{`no JSON`, `at all`},
	} {
		t.append(Record{Key: []byte(r[0]), Value: append([]byte(nil), r[1]...)})
	}
	return t
}

func TestRecordsAppendedToExistingTopicKeepConfluentFormat(t *testing.T) {
	log := legacyTopic()
	before := len(log.records)
	for _, decide := range []func(*View) error{
		// Register a schema that the subject already has.
		func(v *View) error { return errorOf(v.Register("a", Proposal{Content: Content{Schema: `"string"`}})) },
		func(v *View) error {
			return errorOf(v.Register(":.x:é<", Proposal{Content: Content{Type: "JSON", Schema: "{ }"}}))
		},
		func(v *View) error { return errorOf(v.DeleteSubject("a")) },
		func(v *View) error { return errorOf(v.PurgeSubject("a")) },
		func(v *View) error { return v.Configure("", map[string]json.RawMessage{"normalize": []byte("true")}) },
		func(v *View) error { return v.SetMode("a", ReadOnly) },
	} {
		if err := log.do(decide); err != nil {
			t.Fatal(err)
		}
	}
	got := ""
	for _, r := range log.records[before:] {
		got += "\n" + strings.TrimSpace(fmt.Sprintf("%s %s", r.Key, r.Value))
	}
	if got != `
{"magic":0,"keytype":"NOOP"} {"highestIds":{".":22}}
{"keytype":"SCHEMA","subject":"b","version":1,"magic":0}
{"keytype":"SCHEMA","subject":"c","version":1,"magic":1}
{"keytype":"CONTEXT","tenant":"default","context":".x","magic":0} {"tenant":"default","context":".x"}
{"keytype":"SCHEMA","subject":":.x:é<","version":1,"magic":1} `+
		`{"subject":":.x:é<","version":1,"id":1,"schemaType":"JSON","schema":"{}","deleted":false}
{"keytype":"DELETE_SUBJECT","subject":"a","magic":0} {"subject":"a","version":1}
{"subject":"a","version":1,"magic":0,"keytype":"SCHEMA"}
{"keytype":"SCHEMA","subject":"a","version":1,"magic":0}
{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}
{"keytype":"CONFIG","subject":null,"magic":0}
{"keytype":"CONFIG","magic":0} {"normalize":true,"compatibilityLevel":"FULL"}
{"keytype":"MODE","subject":"a","magic":0} {"subject":"a","mode":"READONLY"}` {
		t.Error(got)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestCompactionPreservesStateAndIDsAreNotReused(t *testing.T) {
	for seed := range testtier.Pick[uint64](5, 20) {
		r := rand.New(rand.NewPCG(seed, 0))
		log := legacyTopic()
		texts := map[contextID]string{}
		// Do one arbitrary write before the test. The first write has a side effect: it appends tombstones that clean
		// up records of older registry versions.
		log.do(func(v *View) error { return v.SetMode("", ReadWrite) })
		for step := range 60 {
			subject, number := []Subject{"a", "b", ":.x:a"}[r.IntN(3)], 1+r.Int32N(3)
			old, was := log.State, describe(log.State)
			log.do(func(v *View) error {
				switch r.IntN(8) {
				case 0:
					return errorOf(v.DeleteSubject(subject))
				case 1:
					return errorOf(v.PurgeSubject(subject))
				case 2:
					return errorOf(v.DeleteVersion(subject, number))
				case 3:
					return errorOf(v.PurgeVersion(subject, number))
				case 4:
					return v.Configure(subject, map[string]json.RawMessage{"compatibility": []byte(`"none"`)})
				}
				version, err := v.Register(subject, fixed(r.IntN(6)))
				if err != nil {
					t.Fatal(err)
				}
				id := contextID{subject.Context(), version.ID}
				if text, used := texts[id]; used && text != version.Schema {
					t.Fatalf("seed %d, step %d: ID %v was assigned to both %s and %s",
						seed, step, id, text, version.Schema)
				}
				texts[id] = version.Schema
				return nil
			})
			compacted := log.compacted()
			if describe(compacted) != describe(log.State) || describe(old) != was {
				t.Fatalf("seed %d, step %d:\n%s\ncompacted:\n%s", seed, step, describe(log.State), describe(compacted))
			}
			if r.IntN(10) == 0 {
				log.State = compacted
			}
		}
	}
}

func TestIDsContinueAfterTheGapOfARestore(t *testing.T) {
	state, _ := new(State).Replay([]Record{{
		Key:   []byte(`{"magic":0,"keytype":"NOOP","subject":"moldau-restore"}`),
		Value: []byte(`{"usedIds":1000007,"formerOwners":1}`),
	}})
	state, _ = state.Replay(nil)
	for _, subject := range []Subject{"a", ":.new:a"} {
		view := &View{State: state, Parse: schema.Parse}
		if version, err := view.Register(subject, fixed(1)); err != nil || version.ID != 1000008 {
			t.Errorf("%s: got %+v, %v", subject, version, err)
		}
	}
}

func TestSubjectMapsToTopicName(t *testing.T) {
	for subject, want := range map[Subject]string{
		"orders-value":      "orders",
		":.x:a-b-key":       "a-b",
		"orders-shop.Order": "orders",
		"shop.Order":        "shop.Order",
		"my-file.proto":     "my-file.proto",
		"-key":              "-key",
	} {
		if got := subject.Topic(); got != want {
			t.Errorf("subject %s: got topic %s, want %s", subject, got, want)
		}
	}
}
