package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// MaxResponseHeaderSize is the combined size in bytes of the size prefix and the longest response header.
const MaxResponseHeaderSize = 4 + 4 + 1

// ErrStringTooLong indicates that a message cannot be encoded. The encoders of kmsg return nil for such a message.
var ErrStringTooLong = errors.New("the message has a string that exceeds the protocol's limit of 32767 bytes")

// AppendResponse appends the whole response to dst: size, header and body, in the version that the response carries. It
// returns nil if the response cannot be encoded (see ErrStringTooLong).
func AppendResponse(dst []byte, correlationID int32, resp kmsg.Response) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(correlationID))
	if resp.Key() != APIVersionsKey && resp.IsFlexible() {
		dst = append(dst, 0)
	}
	dst = resp.AppendTo(dst)
	if dst == nil {
		return nil
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

// AppendResponseHeader appends the size and the header of a response to dst. The caller must then write a body of
// bodySize bytes.
func AppendResponseHeader(dst []byte, h Header, bodySize int) []byte {
	flexible := h.Key != APIVersionsKey && Flexible(h.Key, h.Version)
	size := 4 + bodySize
	if flexible {
		size++
	}
	dst = binary.BigEndian.AppendUint32(dst, uint32(size))
	dst = binary.BigEndian.AppendUint32(dst, uint32(h.CorrelationID))
	if flexible {
		dst = append(dst, 0)
	}
	return dst
}

// DecodeResponse decodes another node's response into resp, which must have the version of the request. frame holds the
// header and the body, without the size prefix, and is validated like a request. Strings are copied, and byte slices
// alias frame.
func DecodeResponse(resp kmsg.Response, frame []byte) (correlationID int32, err error) {
	malformed := func(reason string) error {
		return fmt.Errorf("malformed %s response version %d: %s", KeyName(resp.Key()), resp.GetVersion(), reason)
	}
	if len(frame) < 4 {
		return 0, malformed("the frame ends before the correlation id")
	}
	w := walker{rest: frame[4:]}
	if resp.Key() != APIVersionsKey && resp.IsFlexible() && !w.tags(nil) {
		return 0, malformed("header: " + w.reason)
	}
	_, schema := schemasOf(resp.Key(), resp.GetVersion())
	if reason := check(schema, resp.GetVersion(), resp.IsFlexible(), w.rest); reason != "" {
		return 0, malformed(reason)
	}
	if err := resp.ReadFrom(w.rest); err != nil {
		return 0, malformed(err.Error())
	}
	return int32(binary.BigEndian.Uint32(frame)), nil
}
