package sasl

import (
	"bytes"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/types"
)

// A GSSAPI login (RFC 4752, RFC 4121) exchanges these messages:
//
//	client                                   server
//	AP-REQ: ticket and authenticator   ──►
//	                                   ◄──   AP-REP (only with mutual authentication)
//	empty (only after AP-REP)          ──►
//	                                   ◄──   signed offer of security layers
//	signed choice of a security layer  ──►
const (
	// gssRequest and gssReply are the prefixes of the AP-REQ and AP-REP tokens. Each consists of the Kerberos 5 OID and
	// the token type.
	gssKerberos = "\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02"
	gssRequest  = gssKerberos + "\x01\x00"
	gssReply    = gssKerberos + "\x02\x00"
	// noLayer selects "no security layer", the only supported choice. Traffic after the login is not wrapped.
	noLayer = 1
)

func gssToken(kind string, message []byte) []byte {
	return asn1tools.AddASNAppTag(append([]byte(kind), message...), 0)
}

func openGSSToken(kind string, token []byte) (message []byte, ok bool) {
	var outer asn1.RawValue
	if _, err := asn1.Unmarshal(token, &outer); err != nil || outer.Class != asn1.ClassApplication || outer.Tag != 0 {
		return nil, false
	}
	return bytes.CutPrefix(outer.Bytes, []byte(kind))
}

// gssSide identifies the sender of a GSSAPI token. Its value is the one used in the token's flags.
type gssSide byte

const (
	initiator gssSide = iota
	acceptor
)

func (s gssSide) usage() uint32 {
	if s == acceptor {
		return keyusage.GSSAPI_ACCEPTOR_SEAL
	}
	return keyusage.GSSAPI_INITIATOR_SEAL
}

// gssContext is the state that client and server share after the AP-REQ message.
type gssContext struct {
	key      types.EncryptionKey
	sequence uint32
}

// sign returns the signed message that offers (server) or chooses (client) "no security layer".
func (c *gssContext) sign(from gssSide) ([]byte, error) {
	etype, err := crypto.GetEtype(c.key.KeyType)
	if err != nil || c.key.KeyType == etypeID.RC4_HMAC || c.key.KeyType == etypeID.DES3_CBC_SHA1_KD {
		return nil, fmt.Errorf("the session key has encryption type %d, but only AES is supported (RFC 8429)",
			c.key.KeyType)
	}
	token := gssapi.WrapToken{
		Flags:     byte(from),
		EC:        uint16(etype.GetHMACBitLength() / 8),
		SndSeqNum: uint64(c.sequence),
		Payload:   []byte{noLayer, 0, 0, 0},
	}
	if err := token.SetCheckSum(c.key, from.usage()); err != nil {
		return nil, err
	}
	return token.Marshal()
}

// verify checks the peer's signed security layer message. As in Apache Kafka, an authorization ID in the message is
// ignored.
func (c *gssContext) verify(from gssSide, message []byte) error {
	if len(message) > gssapi.HdrLen { // Windows rotates the bytes after the token header, so undo the rotation.
		header, body := message[:gssapi.HdrLen], message[gssapi.HdrLen:]
		rotation := int(binary.BigEndian.Uint16(header[6:])) % len(body)
		message = slices.Concat(header, body[rotation:], body[:rotation])
	}
	var token gssapi.WrapToken
	if err := token.Unmarshal(message, from == acceptor); err != nil {
		return err
	}
	ok, _ := token.Verify(c.key, from.usage())
	if !ok { // Discard gokrb5's error because it contains the correct signature.
		return errors.New("the message is not signed with the ticket's session key")
	}
	if len(token.Payload) < 4 || token.Payload[0]&noLayer == 0 {
		return errors.New("the peer requires a SASL security layer, which Kafka does not support")
	}
	return nil
}

// catchPanic calls run and converts a panic into an error. gokrb5 panics on some malformed input because it does not
// check lengths.
func catchPanic(run func() error) (err error) {
	defer func() {
		if recover() != nil {
			err = errors.New("malformed Kerberos data")
		}
	}()
	return run()
}
