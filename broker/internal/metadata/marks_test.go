package metadata

import (
	"bytes"
	"reflect"
	"testing"
)

func TestDocumentIsEncodedWithNumericBrokerID(t *testing.T) {
	resource := mirrorDocuments.resource("east")
	r := &ConfigRecord{ResourceType: resource.Type, ResourceName: resource.Name, Name: "0", Value: new("{}")}
	encoded := Encode(r)
	if want := "\x03-1\x1emoldau.document:0:mirror:east"; !bytes.Contains(encoded, []byte(want)) {
		t.Errorf("the encoding %q does not contain %q", encoded, want)
	}
	if decoded, err := Decode(encoded); !reflect.DeepEqual(decoded, r) {
		t.Errorf("decoded %+v and %v, want %+v", decoded, err, r)
	}
}
