package protocol

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Decode decodes a request body in the version given by its header. It returns a *MalformedError if the body is invalid
// or the version is unknown.
//
// Strings are copied. Byte slices (Produce records, group metadata and assignments, SASL bytes) alias body. They are
// valid only as long as the frame, and must be cloned to outlive it.
func Decode(h Header, body []byte) (kmsg.Request, error) {
	req := newRequest(h.Key)
	if isInitProducerIDV6(h.Key, h.Version) {
		req = new(InitProducerIDV6Request)
	}
	if req == nil {
		return nil, &MalformedError{Key: -1, Version: -1, Reason: fmt.Sprintf("unknown API key %d", h.Key)}
	}
	if err := DecodeInto(req, h, body); err != nil {
		return nil, err
	}
	return req, nil
}

// newRequest returns an empty request for an API key, or nil if the key is unknown.
func newRequest(key int16) kmsg.Request {
	if key == RaftMessagesKey {
		return new(RaftMessagesRequest)
	}
	return kmsg.RequestForKey(key)
}

// DecodeInto is like Decode but decodes into req, which must match the header's API key. It is intended for the hot
// path.
//
// Produce and Fetch requests reuse the memory of req, so only their strings may be retained after the next call. Their
// unknown tagged fields are dropped, except those of package extension. For all other APIs req must be new, because
// kmsg does not reset fields that are absent from the body.
func DecodeInto(req kmsg.Request, h Header, body []byte) error {
	if h.Version < 0 || h.Version > req.MaxVersion() {
		return h.malformed("unknown version")
	}
	if reason := checkBody(h, body); reason != "" {
		return h.malformed(reason)
	}
	req.SetVersion(h.Version)
	if err := readInto(req, body); err != nil {
		return h.malformed(err.Error())
	}
	return nil
}

func readInto(req kmsg.Request, body []byte) error {
	switch req := req.(type) {
	case *kmsg.ProduceRequest:
		return decodeProduce(req, body)
	case *kmsg.FetchRequest:
		return decodeFetch(req, body)
	}
	return req.ReadFrom(body)
}
