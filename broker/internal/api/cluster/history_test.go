package cluster

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka/extension/historytag"
)

type fixedHistory struct{}

func (fixedHistory) Traffic() []historytag.Sample[historytag.Traffic] {
	return make([]historytag.Sample[historytag.Traffic], 1)
}

func (fixedHistory) Lag(string) ([]historytag.Sample[int64], []string) {
	return make([]historytag.Sample[int64], 1), []string{"orders", "refunds"}
}

// denyOnly is an authorizer that allows everything except on one resource.
type denyOnly request.Resource

func (d denyOnly) Authorize(_ *request.Context, _ kmsg.ACLOperation, r request.Resource, _ request.Purpose) bool {
	return r != request.Resource(d)
}

func TestHistoryRequiresPermissions(t *testing.T) {
	h := &Handlers{History: fixedHistory{}}
	traffic, lag := historytag.Query{}, historytag.Query{Group: new("billing")}
	for name, test := range map[string]struct {
		query  historytag.Query
		denied request.Resource
		want   bool
	}{
		"traffic":                   {traffic, request.Topic("orders"), true},
		"traffic, cluster denied":   {traffic, request.Cluster, false},
		"lag":                       {lag, request.Cluster, true},
		"lag, group denied":         {lag, request.Group("billing"), false},
		"lag, one of topics denied": {lag, request.Topic("refunds"), false},
	} {
		req, resp := kmsg.NewPtrDescribeClusterRequest(), kmsg.NewPtrDescribeClusterResponse()
		historytag.Put(&req.UnknownTags, test.query)
		h.addHistory(&request.Context{Node: request.Node{Authorizer: denyOnly(test.denied)}}, req, resp)
		history, _ := historytag.Get[historytag.History](&resp.UnknownTags)
		if got := len(history.Traffic)+len(history.Lag) > 0; got != test.want {
			t.Errorf("%s: got %+v, want samples: %t", name, history, test.want)
		}
	}
}

func TestWritersRequirePermissionsAndHaveALimit(t *testing.T) {
	perTopic := 1
	h := &Handlers{Writers: func(string) []historytag.Writer { return make([]historytag.Writer, perTopic) }}
	list := func(denied request.Resource) *historytag.Writers {
		rc := &request.Context{Node: request.Node{Authorizer: denyOnly(denied)}}
		return h.listWriters(rc, []string{"orders", "refunds", "orders"})
	}
	if got := list(request.Cluster); !got.IsDenied || len(got.Topics) > 0 {
		t.Errorf("cluster denied: got %+v", got)
	}
	if got := list(request.Topic("refunds")); len(got.Topics) != 1 || got.Topics["orders"] == nil || got.IsTruncated {
		t.Errorf("topic denied: got %+v", got)
	}
	perTopic = maxListedWriters
	if got := list(request.Group("none")); len(got.Topics) != 1 || !got.IsTruncated {
		t.Errorf("got %d topics, truncated: %t", len(got.Topics), got.IsTruncated)
	}
}
