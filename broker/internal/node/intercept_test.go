package node_test

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/base/must"
)

func TestInterceptCanReplaceResponse(t *testing.T) {
	t.Parallel()
	seen := make(chan kmsg.Request, 100)
	intercept := func(_ context.Context, r *broker.ClientRequest) broker.Interception {
		if r.Key != kmsg.DescribeCluster || r.Listener != "PLAINTEXT" || r.ClientID != "curious" {
			return broker.Interception{}
		}
		req, err := r.Decode()
		if err != nil {
			t.Error(err)
		}
		seen <- req
		resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
		resp.ClusterID = "intercepted"
		return broker.Interception{Response: resp}
	}
	n := must.Get(broker.Start(t.Context(), broker.Config{Intercept: intercept, Overrides: []string{
		"listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "moldau.http.listener=",
		"log.dirs=" + t.TempDir(), "controller.quorum.bootstrap.servers=localhost:0",
	}}))(t)
	defer func() { must.OK(t, n.Shutdown(t.Context())) }()
	cl := must.Get(kgo.NewClient(kgo.SeedBrokers(n.Addr("PLAINTEXT").String()), kgo.ClientID("curious")))(t)
	defer cl.Close()
	resp, err := kmsg.NewPtrDescribeClusterRequest().RequestWith(t.Context(), cl)
	if err != nil || resp.ClusterID != "intercepted" {
		t.Errorf("%+v, %v", resp, err)
	}
	if req := <-seen; req.Key() != int16(kmsg.DescribeCluster) {
		t.Errorf("saw %T", req)
	}
}
