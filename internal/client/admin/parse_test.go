package admin

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestParseTopicPartitions(t *testing.T) {
	got, err := ParseTopicPartitions([]string{"a", "b:0,3-4"})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(map[string][]int32{"a": nil, "b": {0, 3, 4}}, got); diff != "" {
		t.Error(diff)
	}
	for _, args := range [][]string{{":1"}, {"a:"}, {"a:x"}, {"a:-1"}, {"a:1,"}, {"a", "a:1"}, {"a:99999999999"}} {
		if got, err := ParseTopicPartitions(args); !errors.Is(err, ErrInvalidRequest) {
			t.Errorf("%q: got %v, %v, want an invalid request", args, got, err)
		}
	}
}

func TestParseConfigChanges(t *testing.T) {
	changes, err := ParseConfigChanges([]string{"a=1", "b+=x,y", "c-=z", "d=", "e=x=y"})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, c := range changes {
		got = append(got, c.String())
	}
	if want := []string{"a=1", "b+=x,y", "c-=z", "d=", "e=x=y"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, args := range [][]string{{"a"}, {"=1"}, {"+=1"}, {"a=1", "a+=2"}} {
		if _, err := ParseConfigChanges(args); !errors.Is(err, ErrInvalidRequest) {
			t.Errorf("%q: got %v, want an invalid request", args, err)
		}
	}
}

func TestParseOffsets(t *testing.T) {
	got, err := ParseOffsets("f", strings.NewReader("# plan\n\n a , 0, 5\na,1,6\n"))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(map[string]map[int32]int64{"a": {0: 5, 1: 6}}, got); diff != "" {
		t.Error(diff)
	}
	for _, text := range []string{"", "# nothing", "a,0", "a,0,1,2", "a,x,1", "a,-1,1", "a,0,-1", "a,0,x"} {
		if _, err := ParseOffsets("f", strings.NewReader(text)); !errors.Is(err, ErrInvalidRequest) {
			t.Errorf("%q: got %v, want an invalid request", text, err)
		}
	}
}

func TestNameSelectionRequiresFullMatch(t *testing.T) {
	names := []string{"orders", "orders-2", "payments"}
	for _, test := range []struct {
		regex  bool
		args   []string
		want   []string
		failed int
	}{
		{false, []string{"orders", "orders", "payments"}, []string{"orders", "payments"}, 0},
		{false, []string{"order", "payments"}, []string{"payments"}, 1},
		{true, []string{"orders"}, []string{"orders"}, 0},
		{true, []string{"orders.*", "x|payments"}, names, 0},
		{true, []string{"nothing"}, nil, 1},
	} {
		sel := Selection{Names: test.args, Regex: test.regex}
		got, failed, err := sel.resolve(names, "topic")
		if err != nil || !slices.Equal(got, test.want) || len(failed) != test.failed {
			t.Errorf("%q: got %q, failures %v and error %v", test.args, got, failed, err)
		}
	}
	sel := Selection{Names: []string{"("}, Regex: true}
	if _, _, err := sel.resolve(names, "topic"); !errors.Is(err, ErrInvalidRequest) {
		t.Errorf("invalid expression: got %v, want an invalid request", err)
	}
}

func TestConfigEntryReportsWhetherItOverridesDefault(t *testing.T) {
	value, other := "1", "2"
	const topic = kmsg.ConfigResourceTypeTopic
	for _, test := range []struct {
		name string
		e    ConfigEntry
		want bool
	}{
		{
			"default value",
			ConfigEntry{Value: &value, Default: &value, SourceCode: kmsg.ConfigSourceDefaultConfig},
			false,
		},
		{
			"set on the topic to the default",
			ConfigEntry{Value: &value, Default: &value, SourceCode: kmsg.ConfigSourceDynamicTopicConfig},
			true,
		},
		{
			"set on the broker to the default",
			ConfigEntry{Value: &value, Default: &value, SourceCode: kmsg.ConfigSourceStaticBrokerConfig},
			false,
		},
		{
			"set on the broker",
			ConfigEntry{Value: &other, Default: &value, SourceCode: kmsg.ConfigSourceStaticBrokerConfig},
			true,
		},
		{"hidden", ConfigEntry{Sensitive: true, SourceCode: kmsg.ConfigSourceStaticBrokerConfig}, true},
	} {
		if got := test.e.overridesDefault(topic); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestTopicHealthCountsUnhealthyPartitions(t *testing.T) {
	partition := func(p, leader int32, isr ...int32) kadm.PartitionDetail {
		return kadm.PartitionDetail{Partition: p, Leader: leader, Replicas: []int32{1, 2}, ISR: isr}
	}
	for _, test := range []struct {
		partitions []kadm.PartitionDetail
		want       TopicHealth
	}{
		{[]kadm.PartitionDetail{partition(0, 1, 1, 2)}, TopicHealth{}},
		{[]kadm.PartitionDetail{partition(0, 1, 1), partition(1, 2, 1, 2)}, TopicHealth{UnderReplicated: 1}},
		{[]kadm.PartitionDetail{partition(0, -1), partition(1, -1)}, TopicHealth{Offline: 2}},
		{[]kadm.PartitionDetail{partition(0, -1), partition(1, 2, 2)}, TopicHealth{Offline: 1, UnderReplicated: 1}},
	} {
		d := kadm.TopicDetail{Partitions: kadm.PartitionDetails{}}
		for _, p := range test.partitions {
			d.Partitions[p.Partition] = p
		}
		if got := healthOf(d); got != test.want {
			t.Errorf("got %+v, want %+v", got, test.want)
		}
	}
}
