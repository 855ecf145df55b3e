package protocol

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// ErrorResponse is the response that refuses a request as a whole. It is nil for a
// Produce with acks=0, whose client expects none.
//
// The error stands where clients of the request's version look for it: at the top, or at
// each thing that the request names, as high as there is a place. What belongs together in
// the two messages is found by the names of their fields, since kmsg calls the same things the
// same.
//
// In Apache Kafka: AbstractRequest.getErrorResponse. testdata/error_responses.txt has its
// answers.
func ErrorResponse(req kmsg.Request, err error) kmsg.Response {
	if produce, ok := req.(*kmsg.ProduceRequest); ok && produce.Acks == 0 {
		return nil
	}
	resp := req.ResponseKind()
	from, to := thingsOf(req), reflect.ValueOf(resp).Elem()
	r := refusal{code: Code(err), message: Message(err)}
	top, each := errorAt(req, to)
	r.shapeOf(to, from.Type(), top, each).fill(to, from)
	switch resp := resp.(type) {
	case *kmsg.FetchResponse:
		resp.SessionID = req.(*kmsg.FetchRequest).SessionID
	case *kmsg.InitProducerIDResponse:
		resp.ProducerEpoch = int16(kafka.NoProducerEpoch)
	case *kmsg.CreateDelegationTokenResponse:
		resp.PrincipalType, resp.PrincipalName, resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName = "User", "ANONYMOUS", "User", "ANONYMOUS"
		resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = -1, -1, -1
	}
	return resp
}

// thingsOf is the structure whose lists a response to the request repeats.
func thingsOf(req kmsg.Request) reflect.Value {
	alter, ok := req.(*kmsg.AlterReplicaLogDirsRequest)
	if !ok {
		return reflect.ValueOf(req).Elem()
	}
	var all struct { // The response does not have them by directory.
		Topics []kmsg.AlterReplicaLogDirsRequestDirTopic
	}
	for i := range alter.Dirs {
		all.Topics = append(all.Topics, alter.Dirs[i].Topics...)
	}
	return reflect.ValueOf(all)
}

// errorAt reports whether the error stands at the top of a response, and whether at each thing
// that the request names. Some say it twice, others have moved it between versions.
func errorAt(req kmsg.Request, resp reflect.Value) (top, each bool) {
	version := req.GetVersion()
	switch kmsg.Key(req.Key()) {
	case kmsg.Metadata, kmsg.ElectLeaders, kmsg.AlterPartitionAssignments, kmsg.ListPartitionReassignments, kmsg.DescribeUserSCRAMCredentials:
		return true, true
	case kmsg.Fetch:
		return true, version < fetchTopicIDs
	case kmsg.OffsetFetch:
		top = version >= 2 && version <= 7
	case kmsg.FindCoordinator:
		top = version <= 3
	case kmsg.AddPartitionsToTxn:
		top = version >= 4
	default:
		top = resp.FieldByName("ErrorCode").IsValid()
	}
	return top, !top
}

var (
	// naming are the fields by which an element of a response says what it is about, with the
	// names that they have in requests.
	naming = map[string]string{
		"Topic": "Topic", "TopicID": "TopicID", "Partition": "Partition", "Group": "Group", "GroupID": "GroupID", "Key": "Key",
		"ResourceType": "ResourceType", "ResourceName": "ResourceName", "Type": "Type", "Name": "Name", "User": "Name",
		"ProducerID": "ProducerID", "TransactionalID": "TransactionalID",
	}
	// listing are the lists that are not called the same in requests.
	listing = map[string][]string{
		"Topics":            {"Topics", "TopicNames"},
		"Groups":            {"Groups", "GroupIDs"},
		"Coordinators":      {"CoordinatorKeys"},
		"TransactionStates": {"TransactionalIDs"},
		"Results":           {"Creations", "Filters", "Users", "Deletions", "Upsertions"},
	}
	// unknown are the numbers that are -1 beside an error, and 0 by default.
	unknown = []string{"BaseOffset", "HighWatermark", "LowWatermark", "Offset", "NodeID", "Port"}
	// empty are the fields that are not null beside an error, although they may be.
	empty = []string{"AbortedTransactions", "RecordBatches", "Configs", "Status", "Metadata"}
)

// refusal is the error of a response.
type refusal struct {
	code    int16
	message *string
}

// shape is how a structure of the response is made from one of the request. It is worked out
// once for all elements of a list: a request may name a million things.
type shape struct {
	blank reflect.Value // With the error, and without what is said by the request.
	named []link
	lists []link
}

// link connects a field of the response with one of the request, which may be an element of a
// list that has no fields: then from is -1.
type link struct {
	to, from int
	shape    *shape // Of the elements, if they are lists.
}

// shapeOf makes the shape of structures like blank, which it fills in. The error stands here,
// below, or in both places.
func (r *refusal) shapeOf(blank reflect.Value, from reflect.Type, here, below bool) *shape {
	s := &shape{blank: blank}
	_, top := blank.Addr().Interface().(kmsg.Response)
	for i := range blank.NumField() {
		field, name := blank.Field(i), blank.Type().Field(i).Name
		switch {
		case here && name == "ErrorCode":
			field.SetInt(int64(r.code))
		case here && name == "ErrorMessage" && r.message != nil:
			field.Set(reflect.ValueOf(r.message))
		case slices.Contains(unknown, name):
			field.SetInt(-1)
		case slices.Contains(empty, name) && field.Kind() == reflect.Pointer:
			field.Set(reflect.New(field.Type().Elem()))
		case slices.Contains(empty, name):
			field.Set(reflect.MakeSlice(field.Type(), 0, 0))
		case isList(field.Type()) && (below || name == "Entity"): // The entity of a quota is named by a list.
			s.lists = append(s.lists, r.listsOf(i, blank.Type().Field(i), from)...)
		case !top && naming[name] != "":
			if source, ok := sourceOf(field.Type(), from, naming[name]); ok {
				s.named = append(s.named, link{to: i, from: source})
			}
		}
	}
	return s
}

// sourceOf finds what a field is set from: the element itself, -1, or its field of that name.
func sourceOf(field, from reflect.Type, name string) (index int, ok bool) {
	value, index := from, -1
	if from.Kind() == reflect.Struct {
		f, ok := from.FieldByName(name)
		if !ok {
			return 0, false
		}
		value, index = f.Type, f.Index[0]
	}
	return index, value == field || field.Kind() == reflect.Pointer && field.Elem() == value
}

func isList(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Struct
}

// listsOf connects a list of the response with those of the request that it answers.
func (r *refusal) listsOf(to int, list reflect.StructField, from reflect.Type) (links []link) {
	names := listing[list.Name]
	if names == nil {
		names = []string{list.Name}
	}
	for _, name := range names {
		f, ok := from.FieldByName(name)
		if !ok {
			continue
		}
		blank := reflect.New(list.Type.Elem())
		blank.Interface().(interface{ Default() }).Default()
		here := blank.Elem().FieldByName("ErrorCode").IsValid()
		links = append(links, link{to: to, from: f.Index[0], shape: r.shapeOf(blank.Elem(), f.Type.Elem(), here, !here)})
	}
	return links
}

// fill makes a structure of the response.
func (s *shape) fill(to, from reflect.Value) {
	to.Set(s.blank)
	for _, l := range s.named {
		value := from
		if l.from >= 0 {
			value = from.Field(l.from)
		}
		assign(to.Field(l.to), value)
	}
	for _, l := range s.lists {
		list, elements := to.Field(l.to), from.Field(l.from)
		n := list.Len()
		list.Grow(elements.Len())
		list.SetLen(n + elements.Len())
		for i := range elements.Len() {
			l.shape.fill(list.Index(n+i), elements.Index(i))
		}
	}
}

// assign sets a field, which may be nullable where the value is not.
func assign(field, value reflect.Value) {
	if field.Kind() == reflect.Pointer && value.Kind() != reflect.Pointer {
		field.Set(reflect.New(value.Type()))
		field = field.Elem()
	}
	field.Set(value)
}
