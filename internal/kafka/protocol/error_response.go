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
	case *InitProducerIDV6Response:
		*resp = *req.ResponseKind().(*InitProducerIDV6Response)
		resp.ErrorCode = r.code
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

// requestedElements returns a struct whose slices hold the items in the request, such as topics. The error response
// gets one entry for each item. The struct is req itself, except for AlterReplicaLogDirs.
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

// errorPlacement reports where a response carries its error code: at the top level, in each item (such as a topic or
// partition), or in both places. For some APIs, this depends on the version.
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
	// blank is the template for the error response struct. Its error fields are set. The fields that are copied from
	// the request are still empty.
	blank  reflect.Value
	copied []link
	lists  []link
}

// link maps a request field to the error response field that is copied from it. The fields "from" and "to" are indexes
// into the request and response structs. "from" is -1 if the request element is not a struct but a plain value, such as
// a group ID.
type link struct {
	to, from int
	// shape is set if the response field is an array. It describes how to build each response element from the
	// corresponding request element.
	shape *shape
}

// shapeOf computes how to build an error response struct from a request struct of the type "from". The argument blank
// is a struct of the response type, which shapeOf initializes as a template. The argument "here" selects whether the
// error code is set in the struct itself, and "below" whether it is set in the elements of its arrays.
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
			// Add one response element for each element of the request array. An array named Entity is always filled,
			// because it identifies the client quota that the error refers to.
			s.lists = append(s.lists, r.listsOf(i, blank.Type().Field(i), from)...)
		case !top && identityFields[name] != "":
			if source, ok := sourceOf(field.Type(), from, identityFields[name]); ok {
				s.copied = append(s.copied, link{to: i, from: source})
			}
		}
	}
	return s
}

// sourceOf finds the request field to copy into the named response field. It returns the field's index in the request
// struct type "from". If "from" is not a struct, the index is -1 and the whole value is copied. ok is false if no field
// has a matching name and type.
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

// fill populates "to", a struct in an error response, from the corresponding request struct "from". It copies the
// identifying fields, such as topic names and partition numbers.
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
