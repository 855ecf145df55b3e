package protocol

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// ErrorResponse returns a response that rejects the whole request with err. It returns nil for a Produce request with
// acks=0, which has no response.
//
// The error is placed where clients of the request's version expect it: at the top level, or in each requested element
// (such as a topic or partition) at the outermost level that has an error code. Request and response fields are matched
// by name, because kmsg names them consistently.
//
// The Apache Kafka equivalent is AbstractRequest.getErrorResponse. Its responses are recorded in
// testdata/error_responses.txt.
func ErrorResponse(req kmsg.Request, err error) kmsg.Response {
	if produce, ok := req.(*kmsg.ProduceRequest); ok && produce.Acks == 0 {
		return nil
	}
	resp := req.ResponseKind()
	from, to := requestedElements(req), reflect.ValueOf(resp).Elem()
	r := responseError{code: Code(err), message: Message(err)}
	top, each := errorPlacement(req, to)
	r.shapeOf(to, from.Type(), top, each).fill(to, from)
	switch resp := resp.(type) {
	case *kmsg.FetchResponse:
		resp.SessionID = req.(*kmsg.FetchRequest).SessionID
	case *kmsg.InitProducerIDResponse:
		resp.ProducerEpoch = int16(kafka.NoProducerEpoch)
	case *kmsg.CreateDelegationTokenResponse:
		resp.PrincipalType = "User"
		resp.PrincipalName = "ANONYMOUS"
		resp.TokenRequesterPrincipalType = "User"
		resp.TokenRequesterPrincipalName = "ANONYMOUS"
		resp.IssueTimestamp = -1
		resp.ExpiryTimestamp = -1
		resp.MaxTimestamp = -1
	}
	return resp
}

// requestedElements returns the struct with the request's lists, such as its topics. The error response has one element
// for each element of those lists.
func requestedElements(req kmsg.Request) reflect.Value {
	alter, ok := req.(*kmsg.AlterReplicaLogDirsRequest)
	if !ok {
		return reflect.ValueOf(req).Elem()
	}
	// An AlterReplicaLogDirs request groups its topics by directory but the response does not, so collect them in one
	// list.
	var all struct {
		Topics []kmsg.AlterReplicaLogDirsRequestDirTopic
	}
	for i := range alter.Dirs {
		all.Topics = append(all.Topics, alter.Dirs[i].Topics...)
	}
	return reflect.ValueOf(all)
}

// errorPlacement reports whether a response carries the error at the top level, and whether it carries it in each
// requested element. Some APIs do both, and others have moved the error between versions.
func errorPlacement(req kmsg.Request, resp reflect.Value) (top, each bool) {
	version := req.GetVersion()
	switch kmsg.Key(req.Key()) {
	case kmsg.Metadata, kmsg.ElectLeaders, kmsg.AlterPartitionAssignments, kmsg.ListPartitionReassignments,
		kmsg.DescribeUserSCRAMCredentials:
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
	// identityFields maps the fields that identify a response element to the corresponding request fields.
	identityFields = map[string]string{
		"Topic":           "Topic",
		"TopicID":         "TopicID",
		"Partition":       "Partition",
		"Group":           "Group",
		"GroupID":         "GroupID",
		"Key":             "Key",
		"ResourceType":    "ResourceType",
		"ResourceName":    "ResourceName",
		"Type":            "Type",
		"Name":            "Name",
		"User":            "Name",
		"ProducerID":      "ProducerID",
		"TransactionalID": "TransactionalID",
	}
	// requestListNames maps response lists to the request lists that they mirror, for lists whose names can differ.
	requestListNames = map[string][]string{
		"Topics":            {"Topics", "TopicNames"},
		"Groups":            {"Groups", "GroupIDs"},
		"Coordinators":      {"CoordinatorKeys"},
		"TransactionStates": {"TransactionalIDs"},
		"Results":           {"Creations", "Filters", "Users", "Deletions", "Upsertions"},
	}
	// minusOneFields are the numeric fields that default to 0 but must be -1 in an error response.
	minusOneFields = []string{"BaseOffset", "HighWatermark", "LowWatermark", "Offset", "NodeID", "Port"}
	// nonNullFields are the nullable fields that must be empty, not null, in an error response.
	nonNullFields = []string{"AbortedTransactions", "RecordBatches", "Configs", "Status", "Metadata"}
)

// responseError is the error code and message to put in a response.
type responseError struct {
	code    int16
	message *string
}

// shape is a plan for building a response struct from a request struct. It is computed once for all elements of a list,
// because a request may have a million elements.
type shape struct {
	// blank is the template for the response struct. It has the error set, but not the fields that are copied from the
	// request.
	blank  reflect.Value
	copied []link
	lists  []link
}

// link maps a response field to a request field by index. from is -1 if the source is a list element that is not a
// struct.
type link struct {
	to, from int
	// shape is the plan for building each element, if the response field is a list that mirrors a request list.
	shape *shape
}

// shapeOf returns the plan for building error response structs of blank's type from request structs, and fills in blank
// as their template. here and below select whether the error is set in this struct, in its nested lists, or both.
func (r *responseError) shapeOf(blank reflect.Value, from reflect.Type, here, below bool) *shape {
	s := &shape{blank: blank}
	_, top := blank.Addr().Interface().(kmsg.Response)
	for i := range blank.NumField() {
		field, name := blank.Field(i), blank.Type().Field(i).Name
		switch {
		case here && name == "ErrorCode":
			field.SetInt(int64(r.code))
		case here && name == "ErrorMessage" && r.message != nil:
			field.Set(reflect.ValueOf(r.message))
		case slices.Contains(minusOneFields, name):
			field.SetInt(-1)
		case slices.Contains(nonNullFields, name) && field.Kind() == reflect.Pointer:
			field.Set(reflect.New(field.Type().Elem()))
		case slices.Contains(nonNullFields, name):
			field.Set(reflect.MakeSlice(field.Type(), 0, 0))
		case isList(field.Type()) && (below || name == "Entity"):
			// Mirror the request's list in the response. This includes the list Entity, whose elements identify a
			// client quota entity.
			s.lists = append(s.lists, r.listsOf(i, blank.Type().Field(i), from)...)
		case !top && identityFields[name] != "":
			if source, ok := sourceOf(field.Type(), from, identityFields[name]); ok {
				s.copied = append(s.copied, link{to: i, from: source})
			}
		}
	}
	return s
}

// sourceOf returns the index of the request field from which a response field is copied, or -1 if the source is the
// list element itself.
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

// listsOf links a response list to the request lists that it mirrors.
func (r *responseError) listsOf(to int, list reflect.StructField, from reflect.Type) (links []link) {
	names := requestListNames[list.Name]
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
		links = append(links, link{
			to:    to,
			from:  f.Index[0],
			shape: r.shapeOf(blank.Elem(), f.Type.Elem(), here, !here),
		})
	}
	return links
}

// fill builds the response struct to from the request struct from.
func (s *shape) fill(to, from reflect.Value) {
	to.Set(s.blank)
	for _, l := range s.copied {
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

// assign sets field to value. It allocates a pointer if only the field is nullable.
func assign(field, value reflect.Value) {
	if field.Kind() == reflect.Pointer && value.Kind() != reflect.Pointer {
		field.Set(reflect.New(value.Type()))
		field = field.Elem()
	}
	field.Set(value)
}
