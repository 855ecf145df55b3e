// Package protocol is a thin layer between the Kafka wire format and the message types of kmsg. It parses request
// headers, decodes untrusted messages safely, frames responses, maps errors to error codes, and builds the error
// response for any API (ErrorResponse).
//
// A request frame is a 4-byte size followed by these fields:
//
//	+---------+---------+-------------+-----------+------+------+
//	| api key | version | correlation | client id | tags | body |
//	| int16   | int16   | id int32    | int16 + n | (v2) |      |
//	+---------+---------+-------------+-----------+------+------+
//
// The tags are present if the request version is flexible (KIP-482). The client ID is never a compact string. A
// response frame has a 4-byte size, the correlation ID, tags if the version is flexible, and the body. An ApiVersions
// response never has header tags, because the client does not know the broker's versions yet.
//
// The package guarantees that no input makes Decode or DecodeResponse panic, take more than linear time, or allocate
// more than a fixed multiple of the frame size. Before kmsg decodes a body, the package checks the body against the
// message's schema. Every length and count must fit in the rest of the frame, and Kafka's own limits apply.
//
// See Decode for the lifetime of the strings and byte slices in a decoded request.
//
// Package api decides which versions a broker supports, and package network reads the sockets.
//
// The corresponding Apache Kafka classes are RequestHeader, AbstractRequest, ByteBufferAccessor and Errors.
package protocol
