package rest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/jackson"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/service"
)

// entry is a record that is produced by v3.
type entry struct {
	envelope
	Partition *int32     `json:"partition_id"`
	Key       *entryPart `json:"key"`
	Value     *entryPart `json:"value"`
}

type entryPart struct {
	schemaChoice
	Data json.RawMessage `json:"data"`
	// These two come with what has been read here, and is sent again.
	Truncated bool `json:"truncated"`
	Masked    bool `json:"masked"`
}

// produceStream answers each JSON object of the request with a report, while more may come. Those
// that have arrived together are sent together.
func (c *call) produceStream() (any, error) {
	p, err := c.newProducer()
	if err != nil {
		return nil, err
	}
	control := http.NewResponseController(c.w)
	_ = control.EnableFullDuplex() // HTTP/2 has it anyway.
	c.w.Header().Set("Content-Type", "application/json")
	out, body := service.NewStream(c.w), c.host.NewBody(c.r)
	defer body.Release()
	for in, begun := json.NewDecoder(body), false; ; begun = true {
		_ = control.SetReadDeadline(time.Now().Add(2 * service.Timeout)) // Not every writer has one.
		if c.r.Context().Err() != nil {
			return written{}, nil
		}
		entries, err := arrived(in)
		if !begun && len(entries) == 0 {
			c.w.Header().Set("Connection", "close")
			return nil, service.JSONError(err)
		}
		// A stream has no deadline as a whole, so each group of records gets the time of one request.
		ctx, cancel := context.WithTimeout(c.r.Context(), service.Timeout)
		c.ctx = ctx
		reports := p.deliver(entries)
		cancel()
		if err != nil && !errors.Is(err, io.EOF) {
			reports = append(reports, failure(service.JSONError(err)))
		}
		for _, report := range reports {
			_, _ = out.Write(append(serde.Marshal(report), "\r\n"...)) // Flush tells.
		}
		if out.Flush() != nil || err != nil {
			return written{}, nil
		}
		// A decoder keeps the memory of its largest record.
		ahead, _ := io.ReadAll(in.Buffered()) // It is in memory.
		body.Release()
		body.Unread(ahead)
		in = json.NewDecoder(body)
	}
}

// arrived waits for one object, and goes on while the next has begun to come.
func arrived(in *json.Decoder) (entries []json.RawMessage, err error) {
	for len(entries) < 1000 && in.InputOffset() < 32<<10 {
		var raw json.RawMessage
		if err := in.Decode(&raw); err != nil {
			return entries, err
		}
		entries = append(entries, raw)
		var ahead [16]byte
		if n, _ := in.Buffered().Read(ahead[:]); len(bytes.TrimSpace(ahead[:n])) == 0 {
			break
		}
	}
	return entries, nil
}

func (c *call) produceBatch() (any, error) {
	var body struct{ Entries bounded[json.RawMessage] }
	if err := service.ReadJSON(c.r, &body); err != nil {
		return nil, err
	}
	distinct := map[string]bool{}
	ids := each(body.Entries, func(raw json.RawMessage) string {
		var named struct{ ID string }
		_ = jackson.Unmarshal(raw, &named) // Then it has none.
		distinct[named.ID] = true
		return named.ID
	})
	if len(ids) == 0 || len(distinct) < len(ids) || distinct[""] {
		return nil, service.Errorf(42208, `A batch has entries, each with an id of its own: {"entries":[{"id":"1","value":…}]}`)
	}
	p, err := c.newProducer()
	if err != nil {
		return nil, err
	}
	successes, failures := []object{}, []object{}
	for i, report := range p.deliver(body.Entries) {
		if report["id"] = ids[i]; report["error_code"] != http.StatusOK {
			failures = append(failures, report)
			continue
		}
		delete(report, "error_code")
		successes = append(successes, report)
	}
	c.status = http.StatusMultiStatus
	return object{"successes": successes, "failures": failures}, nil
}

func failure(err error) object {
	e := service.AsError(err)
	return object{"error_code": e.Code, "message": e.Message}
}

// deliver sends those entries of which records can be made, and reports on each.
func (p *producer) deliver(entries []json.RawMessage) []object {
	var records []*kgo.Record
	var indexes []int
	reports, asText := make([]object, len(entries)), p.parameters().flag("text")
	for i, raw := range entries {
		reports[i] = object{"error_code": http.StatusOK, "cluster_id": p.clusterID, "topic_name": p.topic.Topic}
		var e entry
		wrong := service.JSONError(jackson.Unmarshal(raw, &e))
		if wrong == nil && e.Key == nil && e.Value == nil && !bytes.Contains(raw, []byte("null")) && e.Headers == nil {
			wrong = service.Errorf(http.StatusBadRequest, `A record has a key, a value or headers: {"value":{"type":"JSON","data":…}}`)
		}
		r, err := p.record(e.envelope, e.Partition)
		if err = cmp.Or(wrong, err); err == nil {
			r.Key, err = p.part("key", e.Key, asText, reports[i])
		}
		if err == nil {
			r.Value, err = p.part("value", e.Value, asText, reports[i])
		}
		if err != nil {
			reports[i] = failure(err)
			continue
		}
		records, indexes = append(records, r), append(indexes, i)
	}
	for i, err := range p.send(records) {
		if r, report := records[i], reports[indexes[i]]; err == nil {
			report["partition_id"], report["offset"], report["timestamp"] = r.Partition, r.Offset, formatTime(r.Timestamp)
		} else {
			reports[indexes[i]] = failure(err)
		}
	}
	return reports
}

// part makes a key or value, and notes in the report what it has become.
func (p *producer) part(name string, part *entryPart, asText bool, report object) ([]byte, error) {
	if part == nil || isNull(part.Data) {
		return nil, nil
	}
	if part.Truncated || part.Masked {
		return nil, service.Errorf(42206, "The %s was read with parts cut off or masked, and would not be the same: read all of it, or leave out truncated and masked", name)
	}
	part.part = name
	e, err := p.choose(part.schemaChoice)
	if err != nil {
		return nil, err
	}
	var text string
	if asText && e.kind != serde.String && e.kind != serde.Binary && json.Unmarshal(part.Data, &text) == nil {
		part.Data = []byte(text)
	}
	b, err := p.encode(e, part.Data)
	told := object{"type": e.kind, "size": len(b)}
	if report[name] = told; e.schema != nil {
		told["subject"], told["schema_id"], told["schema_version"] = e.version.Subject, e.version.ID, e.version.Version
	}
	return b, err
}
