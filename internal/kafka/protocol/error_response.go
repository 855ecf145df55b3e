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

// requestedElements returns a struct whose slices list the items that req asks for, such as topics. This is usually req
// itself. The error response gets one entry per item.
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
	// requestListNames maps the name of an array field in a response to the possible names of the corresponding array
	// in the request. Arrays that always have the same name are not listed.
	requestListNames = map[string][]string{
		"Topics":            {"Topics", "TopicNames"},
		"Groups":            {"Groups", "GroupIDs"},
		"Coordinators":      {"CoordinatorKeys"},
		"TransactionStates": {"TransactionalIDs"},
		"Results":           {"Creations", "Filters", "Users", "Deletions", "Upsertions"},
	}
	// minusOneFields names the numeric response fields that Kafka sets to -1, instead of 0, in an error response.
	minusOneFields = []string{"BaseOffset", "HighWatermark", "LowWatermark", "Offset", "NodeID", "Port"}
	// nonNullFields are the nullable fields that must be empty, not null, in an error response.
	nonNullFields = []string{"AbortedTransactions", "RecordBatches", "Configs", "Status", "Metadata"}
)

// responseError is the error code and message to put in a response.
type responseError struct {
	code    int16
	message *string
}

// shape caches the reflection data for building an error response struct from the matching request struct. It is
// computed once per array, not per element, because a request may have a million elements.
type shape struct {
	// blank is the template for the response struct. It has the error set, but not the fields that are copied from the
	// request.
	blank  reflect.Value
	copied []link
	lists  []link
}

// link holds the index of a response struct field (to) and of the request struct field that it is copied from (from).
// from is -1 if the request element is a plain value, such as a group ID, instead of a struct.
type link struct {
	to, from int
	// shape describes how to build each element if the response field is an array with one element per request element.
	shape *shape
}

// shapeOf analyzes how to build an error response struct of blank's type from a request struct of type from. It also
// initializes blank as the template for such structs. If here is true, the error code is set in this struct. If below
// is true, it is set in the elements of its arrays.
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
			// Give the response array one element for each element of the request array. Always do so for the array
			// named Entity, because it identifies the client quota that the error refers to.
			s.lists = append(s.lists, r.listsOf(i, blank.Type().Field(i), from)...)
		case !top && identityFields[name] != "":
			if source, ok := sourceOf(field.Type(), from, identityFields[name]); ok {
				s.copied = append(s.copied, link{to: i, from: source})
			}
		}
	}
	return s
}

// sourceOf returns the index of the request struct field from which the response field name can be copied. The index is
// -1 if the request element is a plain value, which is then copied as a whole. ok is false if there is no such source.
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

// listsOf returns the links from an array field of the response to the corresponding array fields of the request, which
// are matched by name.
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

// fill builds an error response struct in the argument "to", copying identifying fields from the request struct "from".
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

// assign sets field to value by reflection. If field is a pointer and value is not, it stores a pointer to a copy of
// value.
func assign(field, value reflect.Value) {
	if field.Kind() == reflect.Pointer && value.Kind() != reflect.Pointer {
		field.Set(reflect.New(value.Type()))
		field = field.Elem()
	}
	field.Set(value)
}
