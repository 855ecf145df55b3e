// Package recordjson implements the JSON form of a record. 'moldau consume -o json' and the console's export write it.
// 'moldau produce -i json' and the console's import read it back to the same bytes.
//
//	{"topic": "users", "partition": 0, "offset": 12, "timestamp": 1767225600000,
//	 "key": "alice", "value": "hello", "headers": [{"key": "trace", "value": "7f"}]}
//
// A null key, value or header value is JSON null. Bytes that are not valid UTF-8 are stored as base64 in keyBase64 or
// valueBase64.
//
// A decoded key or value appears twice, because encoding it again may not give the same bytes:
//
//	"value": {"id": 1}, "valueBase64": "AAAAAAEC", "valueChecksum": 1159954462
//
// A [Reader] returns the original bytes. The checksum covers the decoded form, so that an edit of that form is an error
// and is not silently ignored. A record with "masked": true lacks data, and a Reader rejects it.
package recordjson
