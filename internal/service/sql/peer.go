package sql

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/sql/types"
)

// PeerPath is the path of the calls between engines. Users cannot call it.
const PeerPath = "/internal/peer"

// The first byte of a peer's result says whether a response or the JSON of a types.Error follows.
const peerSuccess, peerFailure = 0, 1

func encodePeerResult(response []byte, err error) []byte {
	if err == nil {
		return append([]byte{peerSuccess}, response...)
	}
	data, _ := json.Marshal(types.AsError(err)) // Strings and integers cannot fail.
	return append([]byte{peerFailure}, data...)
}

func decodePeerResult(result []byte) ([]byte, error) {
	if response, ok := bytes.CutPrefix(result, []byte{peerSuccess}); ok {
		return response, nil
	}
	failure := new(types.Error)
	if err := json.Unmarshal(bytes.TrimPrefix(result, []byte{peerFailure}), failure); err != nil {
		return nil, fmt.Errorf("decode the response of another SQL process: %w", err)
	}
	return nil, failure
}

// PeerSecretVariable is the environment variable with the secret that standalone processes share.
const PeerSecretVariable = "MOLDAU_SQL_PEER_SECRET"

const (
	minSecretLength = 32
	maxPeerBytes    = 32 << 20
	// maxCallAge limits the difference between clocks, and the time for which a recorded call can be replayed.
	maxCallAge = 5 * time.Minute

	callHeader, proofHeader = "Moldau-Peer-Call", "Moldau-Peer-Proof"
)

// peers carries the calls between standalone processes over their HTTP ports.
//
// A process learns the addresses of its peers from Kafka, so it must not reveal the secret or a message to the server
// at such an address. Each call therefore has an ID that consists of the time and a random text. Both sides derive
// three keys from the secret, the ID and the receiver's address. The first key is sent as a proof, so that the receiver
// reads no body from an untrusted client. The others protect the request and the response with AES-GCM.
type peers struct {
	// secret is empty if the operator has set none. All calls then fail.
	secret, address, scheme string
	transport               *http.Transport
}

func newPeers(secret, address, scheme string) *peers {
	return &peers{secret, address, scheme, &http.Transport{
		MaxIdleConnsPerHost: 16, IdleConnTimeout: time.Minute,
		// The secret authenticates the peer, whose certificate need not name its advertised address.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}
}

// callKeys holds the keys of one call.
type callKeys struct {
	proof             string
	request, response cipher.AEAD
}

func (p *peers) keysOf(callID, receiver string) callKeys {
	// These functions fail only for invalid lengths.
	keys, _ := hkdf.Key(sha256.New, []byte(p.secret), []byte(callID), "moldau sql peer "+receiver, 96)
	newAEAD := func(key []byte) cipher.AEAD {
		block, _ := aes.NewCipher(key)
		aead, _ := cipher.NewGCMWithRandomNonce(block)
		return aead
	}
	return callKeys{fmt.Sprintf("%x", keys[:32]), newAEAD(keys[32:64]), newAEAD(keys[64:])}
}

func (p *peers) send(ctx context.Context, address string, message []byte) ([]byte, error) {
	if p.secret == "" {
		return nil, errors.New("set $" + PeerSecretVariable + " to the same random text for all processes")
	}
	ctx, cancel := context.WithTimeout(ctx, service.Timeout)
	defer cancel()
	callID := fmt.Sprint(time.Now().Unix(), ".", rand.Text())
	keys := p.keysOf(callID, address)
	body := bytes.NewReader(keys.request.Seal(nil, nil, message, nil))
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.scheme+"://"+address+PeerPath, body)
	if err != nil {
		return nil, err
	}
	req.Header.Set(callHeader, callID)
	req.Header.Set(proofHeader, keys.proof)
	resp, err := p.transport.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("%w. Check its flag --advertise", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("it responded with %s. Check that both processes have the same $%s and the same time",
			resp.Status, PeerSecretVariable)
	}
	return unseal(keys.response, resp.Body)
}

func unseal(aead cipher.AEAD, body io.Reader) ([]byte, error) {
	sealed, err := io.ReadAll(io.LimitReader(body, maxPeerBytes))
	if err != nil {
		return nil, err
	}
	return aead.Open(nil, nil, sealed, nil)
}

// handler passes the calls of other processes to handle.
func (p *peers) handler(handle func(context.Context, []byte) ([]byte, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		callID := r.Header.Get(callHeader)
		keys := p.keysOf(callID, p.address)
		if p.secret == "" || !isRecent(callID) || !hmac.Equal([]byte(r.Header.Get(proofHeader)), []byte(keys.proof)) {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		message, err := unseal(keys.request, r.Body)
		if err != nil {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		// An error means that the peer has disconnected.
		_, _ = w.Write(keys.response.Seal(nil, nil, encodePeerResult(handle(r.Context(), message)), nil))
	}
}

func isRecent(callID string) bool {
	text, _, _ := strings.Cut(callID, ".")
	seconds, err := strconv.ParseInt(text, 10, 64)
	return err == nil && time.Since(time.Unix(seconds, 0)).Abs() < maxCallAge
}
