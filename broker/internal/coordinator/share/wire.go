package share

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// message has the fields of all five share state requests and their responses. One type can represent them all, because
// kmsg uses the same field names in each.
type message struct {
	GroupID string
	Topics  []messageTopic
}

type messageTopic struct {
	TopicID    kafka.UUID
	Partitions []messagePartition
}

type messagePartition struct {
	Partition    int32
	ErrorCode    int16
	ErrorMessage *string
	sharestate.State
	UnknownTags kmsg.Tags
}

func messageOf(wire any) (m message) {
	convert(reflect.ValueOf(&m).Elem(), reflect.ValueOf(wire).Elem())
	return m
}

func (m message) fill(wire any) { convert(reflect.ValueOf(wire).Elem(), reflect.ValueOf(m)) }

// convert recursively copies struct fields with matching names, including those in slices.
func convert(to, from reflect.Value) {
	switch to.Kind() {
	case reflect.Struct:
		if to.Type() == from.Type() {
			to.Set(from)
			return
		}
		for i := range to.NumField() {
			if field := to.Type().Field(i); field.Anonymous {
				convert(to.Field(i), from)
			} else if source := from.FieldByName(field.Name); source.IsValid() {
				convert(to.Field(i), source)
			}
		}
	case reflect.Slice:
		to.Grow(from.Len())
		to.SetLen(from.Len())
		for i := range from.Len() {
			convert(to.Index(i), from.Index(i))
		}
	default:
		to.Set(from.Convert(to.Type()))
	}
}

// stateResult is the result of one sharestate.Request.
type stateResult struct {
	sharestate.State
	err error
}

// respond calls handle for the partitions of a request, and builds a response that lists them in the same order.
func respond(req kmsg.Request, handle func([]sharestate.Request) []stateResult) kmsg.Response {
	m, resp := messageOf(req), req.ResponseKind()
	var all []sharestate.Request
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			all = append(all, sharestate.Request{
				API:   kmsg.Key(req.Key()),
				Key:   Partition{t.TopicID, p.Partition}.stateKey(m.GroupID),
				State: p.WithTags(&p.UnknownTags),
			})
		}
	}
	results := handle(all)
	for _, t := range m.Topics {
		for i, a := range results[:len(t.Partitions)] {
			if a.err != nil {
				a.State = sharestate.State{DeliveryCompleteCount: -1}
			}
			var tags kmsg.Tags
			if api := kmsg.Key(req.Key()); api == kmsg.ReadShareGroupState || api == kmsg.ReadShareGroupStateSummary {
				tags = a.Tags()
			}
			t.Partitions[i] = messagePartition{
				t.Partitions[i].Partition, protocol.Code(a.err), protocol.Message(a.err), a.State, tags,
			}
		}
		results = results[len(t.Partitions):]
	}
	m.fill(resp)
	return resp
}

// requestOf combines requests for the same API and group into one wire request.
func requestOf(all []sharestate.Request) kmsg.Request {
	m, topics := message{GroupID: all[0].Key.Group}, map[kafka.UUID]int{}
	for _, r := range all {
		if _, ok := topics[r.Key.TopicID]; !ok {
			topics[r.Key.TopicID] = len(m.Topics)
			m.Topics = append(m.Topics, messageTopic{TopicID: r.Key.TopicID})
		}
		t := &m.Topics[topics[r.Key.TopicID]]
		t.Partitions = append(t.Partitions,
			messagePartition{Partition: r.Key.Partition, State: r.State, UnknownTags: r.Tags()})
	}
	req := all[0].API.Request()
	req.SetVersion(req.MaxVersion())
	m.fill(req)
	return req
}

func resultsOf(resp kmsg.Response) (map[Partition]stateResult, error) {
	results := map[Partition]stateResult{}
	for _, t := range messageOf(resp).Topics {
		for _, p := range t.Partitions {
			a := stateResult{p.WithTags(&p.UnknownTags), kerr.ErrorForCode(p.ErrorCode)}
			if a.err != nil && p.ErrorMessage != nil {
				a.err = kafka.Errorf(kerr.TypedErrorForCode(p.ErrorCode), "%s", *p.ErrorMessage)
			}
			results[Partition{t.TopicID, p.Partition}] = a
		}
	}
	return results, nil
}
