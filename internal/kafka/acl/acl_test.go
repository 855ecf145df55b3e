package acl

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/proptest"
)

const (
	topic    = kmsg.ACLResourceTypeTopic
	read     = kmsg.ACLOperationRead
	write    = kmsg.ACLOperationWrite
	describe = kmsg.ACLOperationDescribe
	all      = kmsg.ACLOperationAll
)

// clients lists sample client IP addresses. hosts maps each ACL host pattern to the sample addresses that the pattern
// must match.
var (
	clients = []string{"10.0.0.1", "10.1.0.1", "0:0:0:0:0:0:0:1"}
	hosts   = map[string][]string{
		"*":           clients,
		"10.0.0.1":    clients[:1],
		"10.0.0.9/16": clients[:1],
		"0.0.0.0/0":   clients[:2],
		"::1":         clients[2:],
		"::/64":       clients[2:],
		"localhost":   nil,
	}
)

// decideByLinearScan is a reference authorizer that scans every ACL.
func decideByLinearScan(acls []Binding, allowIfNoACL bool, a Action) bool {
	var found, allowed bool
	for _, b := range acls {
		if b.Type != a.Resource.Type || !b.Covers(a.Resource.Name) {
			continue
		}
		found = true
		if b.Principal != a.Principal && b.Principal != WildcardPrincipal || !slices.Contains(hosts[b.Host], a.Host) {
			continue
		}
		same := b.Operation == a.Operation || b.Operation == all
		if b.Permission == Deny && same {
			return false
		}
		allowed = allowed || b.Permission == Allow && (same || a.Operation == describe)
	}
	return allowed || !found && allowIfNoACL
}

func drawOneOf[T any](t *rapid.T, of ...T) T { return rapid.SampledFrom(of).Draw(t, "") }

func TestACLIndexGivesSameDecisionsAsLinearScan(t *testing.T) {
	names := []string{"a", "ab", "abc", "b", "*"}
	proptest.Check(t, func(t *rapid.T) {
		acls := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Binding {
			return Binding{
				Pattern{
					drawOneOf(t, names...), drawOneOf(t, topic, topic, kmsg.ACLResourceTypeGroup),
					drawOneOf(t, Literal, Prefixed),
				},
				drawOneOf(t, "User:a", "User:b", WildcardPrincipal),
				drawOneOf(t, "*", "*", "10.0.0.1", "10.0.0.9/16", "0.0.0.0/0", "::1", "::/64", "localhost"),
				drawOneOf(t, read, write, describe, all),
				drawOneOf(t, Allow, Allow, Deny),
			}
		}), 0, 30).Draw(t, "acls")
		x, policy := NewIndex(acls), Policy{AllowIfNoACL: drawOneOf(t, false, true)}
		for _, host := range clients {
			for _, op := range []kmsg.ACLOperation{read, write, describe} {
				some := false
				for _, name := range slices.Concat(names, []string{"", "z", "az", "abz", "abcz", "bz", "*z"}) {
					a := Action{"User:a", host, op, Resource{Type: topic, Name: name}}
					d := policy.Decide(x, a)
					want := decideByLinearScan(acls, policy.AllowIfNoACL, a)
					if d.Allowed != want || d.Rule != nil && decideByLinearScan([]Binding{*d.Rule}, false, a) != want {
						t.Fatalf("%+v: %v by %v", a, d.Allowed, d)
					}
					some = some || want
				}
				a := (Action{"User:a", host, op, Resource{Type: topic, Any: true}})
				if policy.Decide(x, a).Allowed != some {
					t.Fatalf("%+v: want %v", a, some)
				}
			}
		}
	})
}

func TestOnlySuperUsersBypassACLs(t *testing.T) {
	policy := Policy{SuperUsers: []string{"User:root"}, AllowIfNoACL: true}
	for _, x := range []*Index{
		nil, NewIndex([]Binding{{Pattern{"*", topic, Literal}, WildcardPrincipal, "*", all, Deny}}),
	} {
		for principal, want := range map[string]bool{"User:root": true, "User:Root": false, "Group:root": false} {
			if d := policy.Decide(x, Action{principal, "", read, Resource{Type: topic, Name: "t"}}); d.Allowed != want {
				t.Errorf("%s: %v by %v", principal, d.Allowed, d)
			}
		}
	}
}

func TestHintsAreShellSafe(t *testing.T) {
	x := NewIndex([]Binding{{Pattern{"secret", topic, Prefixed}, WildcardPrincipal, "10.0.0.0/8", all, Deny}})
	for name, want := range map[string]string{
		"orders":       "moldau acls allow 'User:CN=A B' read --topic orders",
		"a';$(halt);b": `moldau acls allow 'User:CN=A B' read --topic 'a'"'"';$(halt);b'`,
		"*":            "moldau acls allow 'User:CN=A B' read --topic NAME",
		"secrets":      "moldau acls remove --deny 'User:*' all --topic secret --prefixed --host 10.0.0.0/8",
	} {
		a := Action{"User:CN=A B", "10.0.0.1", read, Resource{Type: topic, Name: name}}
		if got := a.Hint(Policy{}.Decide(x, a)); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// sampleACLs returns n ACLs. They are a mix of per-team prefixes, single topics and one shared topic.
func sampleACLs(n int) (acls []Binding) {
	for i := range n {
		pattern := []Pattern{
			{fmt.Sprintf("team-%d.", i), topic, Prefixed},
			{fmt.Sprintf("team-%d.orders", i-1), topic, Literal},
			{"team-0.orders", topic, Literal},
		}[i%3]
		acls = append(acls, Binding{
			pattern, fmt.Sprint("User:service-", i), []string{"*", "10.0.0.0/8"}[i%2], read, Allow,
		})
	}
	return acls
}

var readAction = Action{"User:service-1", "10.0.0.1", read, Resource{Type: topic, Name: "team-0.orders"}}

func TestDecideDoesNotAllocate(t *testing.T) {
	x := NewIndex(sampleACLs(1000))
	if n := testing.AllocsPerRun(100, func() { Policy{}.Decide(x, readAction) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkDecide(b *testing.B) {
	for _, n := range []int{10, 1000, 10_000, 100_000} {
		b.Run(fmt.Sprint(n, " ACLs"), func(b *testing.B) {
			x := NewIndex(sampleACLs(n))
			b.ReportAllocs()
			for b.Loop() {
				if !(Policy{}).Decide(x, readAction).Allowed {
					b.Fatal("denied")
				}
			}
		})
	}
}

// BenchmarkNewIndex measures the index rebuild that every node performs when the ACLs change.
func BenchmarkNewIndex(b *testing.B) {
	acls := sampleACLs(10_000)
	for b.Loop() {
		NewIndex(acls)
	}
}
