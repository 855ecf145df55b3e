package postgres

import (
	"errors"
)

// These are the kinds of fields in the protocol of pgoutput. The server does not send an unchanged value that is stored
// outside its row (TOAST).
const nullField, textField, unchangedField = 'n', 't', 'u'

type field struct {
	kind byte
	text string
}

// tuple is a row in text form.
type tuple []field

// rowChange is a decoded insert, update or delete. pglogrepl can decode them too, but makes two allocations for each
// column. Here, all fields are parts of one string, and the slices are reused.
type rowChange struct {
	relation       uint32
	old, new       tuple
	hasOld, hasNew bool
}

var errMalformed = errors.New("the server has sent a malformed replication message")

// decode decodes a message without its first byte.
func (c *rowChange) decode(data string) (err error) {
	if len(data) < 4 {
		return errMalformed
	}
	c.relation, data = bigEndian(data[:4]), data[4:]
	c.hasOld = data != "" && (data[0] == 'K' || data[0] == 'O')
	if c.hasOld {
		if c.old, data, err = decodeTuple(c.old[:0], data[1:]); err != nil {
			return err
		}
	}
	c.hasNew = data != "" && data[0] == 'N'
	if c.hasNew {
		if c.new, data, err = decodeTuple(c.new[:0], data[1:]); err != nil {
			return err
		}
	}
	if data != "" {
		return errMalformed
	}
	return nil
}

func decodeTuple(t tuple, data string) (_ tuple, rest string, _ error) {
	if len(data) < 2 {
		return nil, "", errMalformed
	}
	count, data := bigEndian(data[:2]), data[2:]
	for range count {
		switch {
		case data != "" && (data[0] == nullField || data[0] == unchangedField):
			t, data = append(t, field{kind: data[0]}), data[1:]
		case len(data) >= 5 && data[0] == textField && uint64(bigEndian(data[1:5])) <= uint64(len(data)-5):
			end := 5 + int(bigEndian(data[1:5]))
			t, data = append(t, field{textField, data[5:end]}), data[end:]
		default:
			return nil, "", errMalformed
		}
	}
	return t, data, nil
}

func bigEndian(data string) (n uint32) {
	for i := range len(data) {
		n = n<<8 | uint32(data[i])
	}
	return n
}
