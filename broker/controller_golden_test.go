package broker

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"io"
	"net"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/protocol"
)

// replay sends requests that were captured between a broker and an Apache Kafka controller.
// Broker epochs are offsets, which are others here.
type replay struct {
	t    *testing.T
	conn net.Conn
	// then and now are the epoch of the captured broker, there and here.
	then, now int64
}

// translate puts the epoch and the offsets of this cluster into a request.
func (r *replay) translate(req kmsg.Request) {
	epoch := func(e *int64) {
		if r.now != 0 {
			*e += r.now - r.then
		}
	}
	switch req := req.(type) {
	case *kmsg.BrokerHeartbeatRequest:
		epoch(&req.BrokerEpoch)
		epoch(&req.CurrentMetadataOffset)
	case *kmsg.AllocateProducerIDsRequest:
		epoch(&req.BrokerEpoch)
	case *kmsg.AlterPartitionRequest:
		epoch(&req.BrokerEpoch)
	}
}

// normalize leaves out of a response what depends on the rest of the cluster.
func (r *replay) normalize(resp kmsg.Response) kmsg.Response {
	switch resp := resp.(type) {
	case *kmsg.BrokerRegistrationResponse:
		resp.BrokerEpoch = min(resp.BrokerEpoch, 0)
	case *kmsg.FetchResponse:
		for i := range resp.Brokers {
			resp.Brokers[i].Port = 0
		}
		for _, topic := range resp.Topics {
			for i := range topic.Partitions {
				p := &topic.Partitions[i]
				p.HighWatermark = min(p.HighWatermark, 0)
				p.RecordBatches = p.RecordBatches[:min(len(p.RecordBatches), 8)] // The offset of the first batch.
				p.DivergingEpoch.EndOffset = min(p.DivergingEpoch.EndOffset, 0)
			}
		}
	}
	return resp
}

func (r *replay) ask(req kmsg.Request) (frame []byte) {
	r.t.Helper()
	if _, err := r.conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("9")).AppendRequest(nil, req, 0)); err != nil {
		r.t.Fatal(err)
	}
	var size [4]byte
	if _, err := io.ReadFull(r.conn, size[:]); err != nil {
		r.t.Fatal(err)
	}
	frame = make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(r.conn, frame); err != nil {
		r.t.Fatal(err)
	}
	return frame
}

// errorsWithin returns the error codes of what an Envelope holds.
func errorsWithin(t *testing.T, e *kmsg.EnvelopeRequest, data []byte) any {
	t.Helper()
	h, body, err := protocol.ParseHeader(e.RequestData)
	if err != nil {
		t.Fatal(err)
	}
	req, err := protocol.Decode(h, body)
	if err != nil {
		t.Fatal(err)
	}
	resp := req.ResponseKind()
	if _, err := protocol.DecodeResponse(resp, data); err != nil {
		t.Fatal(err)
	}
	switch resp := resp.(type) {
	case *kmsg.CreateTopicsResponse:
		return resp.Topics[0].ErrorCode
	case *kmsg.IncrementalAlterConfigsResponse:
		return resp.Resources[0].ErrorCode
	case *kmsg.UpdateFeaturesResponse:
		return resp.ErrorCode
	case *kmsg.DescribeQuorumResponse:
		return resp.Topics[0].Partitions[0].LeaderID
	}
	t.Fatalf("nothing is known of %T", resp)
	return nil
}

// testdata/controller.jsonl has requests of Apache Kafka's brokers, and hand-made ones that a
// controller refuses, with what an Apache Kafka 4.4.0 controller answered.
func TestControllerAnswersAsApacheKafka(t *testing.T) {
	t.Parallel()
	n := &testNode{t: t, dir: t.TempDir()}
	n.cfg = Config{Logger: testLogger(t), Environ: []string{"CLUSTER_ID=MoldauWireCapture00001"}, Overrides: []string{
		"listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "moldau.http.listener=", "log.dirs=" + n.dir, "controller.quorum.bootstrap.servers=localhost:0",
	}}
	n.start()
	r := &replay{t: t, conn: n.dial("CONTROLLER")}
	file, err := os.Open("testdata/controller.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var exchange struct{ Note, Request, Response string }
		if err := json.Unmarshal(lines.Bytes(), &exchange); err != nil {
			t.Fatal(err)
		}
		request, err1 := hex.DecodeString(exchange.Request)
		response, err2 := hex.DecodeString(exchange.Response)
		if err1 != nil || err2 != nil {
			t.Fatal(err1, err2)
		}
		h, body, err := protocol.ParseHeader(request)
		if err != nil {
			t.Fatal(err)
		}
		req, err := protocol.Decode(h, body)
		if err != nil {
			t.Fatal(err)
		}
		r.translate(req)
		want, got := req.ResponseKind(), req.ResponseKind()
		if _, err := protocol.DecodeResponse(want, response); err != nil {
			t.Fatal(err)
		}
		if _, err := protocol.DecodeResponse(got, r.ask(req)); err != nil {
			t.Fatalf("%s: %v", exchange.Note, err)
		}
		if registered, ok := got.(*kmsg.BrokerRegistrationResponse); ok && registered.ErrorCode == 0 {
			r.then, r.now = want.(*kmsg.BrokerRegistrationResponse).BrokerEpoch, registered.BrokerEpoch
		}
		if e, ok := req.(*kmsg.EnvelopeRequest); ok {
			want, got := errorsWithin(t, e, want.(*kmsg.EnvelopeResponse).ResponseData), errorsWithin(t, e, got.(*kmsg.EnvelopeResponse).ResponseData)
			if want != got {
				t.Errorf("%s: %v, Apache Kafka %v", exchange.Note, got, want)
			}
			continue
		}
		if diff := cmp.Diff(r.normalize(want), r.normalize(got), cmpopts.EquateEmpty(), cmp.FilterPath(func(p cmp.Path) bool {
			name := p.Last().String()
			return name == ".UnknownTags" || name == ".ErrorMessage"
		}, cmp.Ignore())); diff != "" {
			t.Errorf("%s (-Apache Kafka +Moldau):\n%s", exchange.Note, diff)
		}
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
}
