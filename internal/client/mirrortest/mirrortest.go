// Package mirrortest operates a mirror in the tests of the services and libraries that run on mirrored topics.
package mirrortest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// Mirror is a mirror of all topics. Its name is "east". Its methods end the test after an error.
type Mirror struct {
	t       *testing.T
	standby *kgo.Client
	all     mirrortag.Selection
}

// Create makes the cluster of a client copy the cluster that has the address source.
func Create(t *testing.T, standby *kgo.Client, source string) *Mirror {
	t.Helper()
	m := &Mirror{t, standby, mirrortag.Selection{Mirror: "east"}}
	call(m, mirrortag.Put, mirrortag.PutArgs{Create: true, Spec: mirrortag.Spec{
		Name: m.all.Mirror, Source: map[string]string{"bootstrap.servers": source}, SyncIntervalMs: 50,
	}})
	return m
}

// FailBack is like Create for a former source. It discards the records that the new source lacks.
func FailBack(t *testing.T, standby *kgo.Client, source string) *Mirror {
	t.Helper()
	m := Create(t, standby, source)
	shared := m.all
	for _, d := range call(m, mirrortag.Compare, mirrortag.CompareArgs{Selection: m.all}) {
		shared.Topics = append(shared.Topics, d.Topic)
	}
	call(m, mirrortag.Freeze, shared)
	differences := call(m, mirrortag.Compare, mirrortag.CompareArgs{Selection: shared})
	call(m, mirrortag.Resume, mirrortag.ResumeArgs{Mirror: m.all.Mirror, Topics: differences})
	m.awaitState(mirrortag.Mirroring)
	return m
}

// Promote waits until the source is idle and nothing is missing, and then fails over. It ignores the members of
// groups in the source, but waits for local members to leave, because they keep the offsets from being copied.
func (m *Mirror) Promote() {
	m.t.Helper()
	must.Eventually(m.t, "the mirror lacks nothing", func() error {
		r := call(m, mirrortag.Sync, m.all)
		local := slices.DeleteFunc(r.Consumers, func(p mirrortag.Problem) bool {
			return strings.HasSuffix(p.Message, "has members in the source")
		})
		if problems := slices.Concat(r.Blocked, r.Waiting, local); len(problems) > 0 {
			return fmt.Errorf("it reports %v", problems)
		}
		return nil
	})
	m.FailOver()
}

// FailOver stops the mirror, and waits until its topics are writable.
func (m *Mirror) FailOver() {
	m.t.Helper()
	call(m, mirrortag.Stop, mirrortag.StopArgs{Selection: m.all})
	m.awaitState(mirrortag.Stopped)
}

func (m *Mirror) awaitState(want mirrortag.State) {
	m.t.Helper()
	must.Eventually(m.t, "all topics are "+string(want), func() bool {
		topics := call(m, mirrortag.Describe, mirrortag.DescribeArgs{Selection: m.all})[0].Topics
		return !slices.ContainsFunc(topics, func(t mirrortag.Topic) bool { return t.State != want })
	})
}

func call[Args, Result any](m *Mirror, method rpc.Method[Args, Result], args Args) (result Result) {
	m.t.Helper()
	must.Eventually(m.t, method.Name, func() error {
		resp, err := m.standby.Request(m.t.Context(), rpc.NewRequest(method, args))
		if err == nil {
			result, err = rpc.ResultOf(method, resp)
		}
		if !kerr.IsRetriable(err) {
			must.OK(m.t, err)
		}
		return err
	})
	return result
}
