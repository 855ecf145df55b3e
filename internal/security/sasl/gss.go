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

// A login with GSSAPI (RFC 4752, RFC 4121):
//
//	client                                    server
//	AP-REQ: ticket and authenticator   ──►
//	                                   ◄──    AP-REP      only if the client
//	(empty)                            ──►                asks for it
//	                                   ◄──    signed: the security layers on offer
//	signed: the one it chooses         ──►
const (
	// gssRequest and gssReply begin the tokens with AP-REQ and AP-REP: Kerberos 5, and the kind.
	gssKerberos = "\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02"
	gssRequest  = gssKerberos + "\x01\x00"
	gssReply    = gssKerberos + "\x02\x00"
	// noLayer is the only security layer: what follows the login is not wrapped.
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

// gssSide is who signs, as the flags of a token say it.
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

// gssContext is what both sides know after AP-REQ.
type gssContext struct {
	key      types.EncryptionKey
	sequence uint32
}

// sign makes the message that offers, or chooses, no security layer.
func (c *gssContext) sign(from gssSide) ([]byte, error) {
	etype, err := crypto.GetEtype(c.key.KeyType)
	if err != nil || c.key.KeyType == etypeID.RC4_HMAC || c.key.KeyType == etypeID.DES3_CBC_SHA1_KD {
		return nil, fmt.Errorf("the session key is of encryption type %d, and only AES is taken (RFC 8429)", c.key.KeyType)
	}
	token := gssapi.WrapToken{Flags: byte(from), EC: uint16(etype.GetHMACBitLength() / 8), SndSeqNum: uint64(c.sequence), Payload: []byte{noLayer, 0, 0, 0}}
	if err := token.SetCheckSum(c.key, from.usage()); err != nil {
		return nil, err
	}
	return token.Marshal()
}

// verify checks what the other side has made with sign. An authorization id in it is ignored, as in
// Apache Kafka.
func (c *gssContext) verify(from gssSide, message []byte) error {
	if len(message) > gssapi.HdrLen { // Windows rotates what follows the header.
		header, body := message[:gssapi.HdrLen], message[gssapi.HdrLen:]
		by := int(binary.BigEndian.Uint16(header[6:])) % len(body)
		message = slices.Concat(header, body[by:], body[:by])
	}
	var token gssapi.WrapToken
	if err := token.Unmarshal(message, from == acceptor); err != nil {
		return err
	}
	if ok, _ := token.Verify(c.key, from.usage()); !ok { // Its error has the right signature.
		return errors.New("the message is not signed with the ticket's session key")
	}
	if len(token.Payload) < 4 || token.Payload[0]&noLayer == 0 {
		return errors.New("the other side wants a security layer, which Kafka does not have")
	}
	return nil
}

// contained runs code of gokrb5, which indexes what it reads without looking at its size.
func contained(run func() error) (err error) {
	defer func() {
		if recover() != nil {
			err = errors.New("malformed data of Kerberos")
		}
	}()
	return run()
}
