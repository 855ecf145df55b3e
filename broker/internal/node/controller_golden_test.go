package node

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

// replay sends requests that were captured between a broker and an Apache Kafka controller. It has to translate broker
// epochs, because they are metadata log offsets and differ between clusters.
type replay struct {
	t    *testing.T
	conn net.Conn
	// capturedEpoch is the broker epoch in the requests recorded from Apache Kafka. currentEpoch is the broker epoch in
	// the test cluster.
	capturedEpoch, currentEpoch int64
}

// translate rewrites the broker epoch and the metadata offset in a request that was recorded from Apache Kafka, so that
// they are valid in the test cluster.
func (r *replay) translate(req kmsg.Request) {
	epoch := func(e *int64) {
		if r.currentEpoch != 0 {
			*e += r.currentEpoch - r.capturedEpoch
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

// normalize removes the parts of a response that depend on the state of the cluster, such as offsets and ports.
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
				// Keep only the first 8 bytes of the records, which hold the base offset of the first batch.
				p.RecordBatches = p.RecordBatches[:min(len(p.RecordBatches), 8)]
				p.DivergingEpoch.EndOffset = min(p.DivergingEpoch.EndOffset, 0)
			}
		}
	}
	return resp
}

func (r *replay) roundTrip(req kmsg.Request) (frame []byte) {
	r.t.Helper()
	_, err := r.conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("9")).AppendRequest(nil, req, 0))
	if err != nil {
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

// envelopeOutcome decodes the response inside an Envelope response, and returns its error code or, for DescribeQuorum,
// its leader ID.
func envelopeOutcome(t *testing.T, e *kmsg.EnvelopeRequest, data []byte) any {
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
	t.Fatalf("unexpected response type %T", resp)
	return nil
}

// testdata/controller.jsonl contains requests of Apache Kafka brokers and hand-written invalid requests, each with the
// response of an Apache Kafka 4.4.0 controller.
func TestControllerResponsesMatchApacheKafka(t *testing.T) {
	t.Parallel()
	n := &testNode{t: t, dir: t.TempDir()}
	n.cfg = Config{Logger: testLogger(t), Environ: []string{"CLUSTER_ID=MoldauWireCapture00001"}, Overrides: []string{
		"listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "moldau.http.listener=", "log.dirs=" + n.dir,
		"controller.quorum.bootstrap.servers=localhost:0",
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
		if _, err := protocol.DecodeResponse(got, r.roundTrip(req)); err != nil {
			t.Fatalf("%s: %v", exchange.Note, err)
		}
		if registered, ok := got.(*kmsg.BrokerRegistrationResponse); ok && registered.ErrorCode == 0 {
			r.capturedEpoch = want.(*kmsg.BrokerRegistrationResponse).BrokerEpoch
			r.currentEpoch = registered.BrokerEpoch
		}
		if e, ok := req.(*kmsg.EnvelopeRequest); ok {
			want := envelopeOutcome(t, e, want.(*kmsg.EnvelopeResponse).ResponseData)
			got := envelopeOutcome(t, e, got.(*kmsg.EnvelopeResponse).ResponseData)
			if want != got {
				t.Errorf("%s: %v, Apache Kafka %v", exchange.Note, got, want)
			}
			continue
		}
		if diff := cmp.Diff(r.normalize(want), r.normalize(got), cmpopts.EquateEmpty(),
			cmp.FilterPath(func(p cmp.Path) bool {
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
