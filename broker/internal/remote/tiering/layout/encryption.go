package layout

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha3"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/vfs"
)

// dataKeySize is the size in bytes of an AES-256 key, and also that of the additional authenticated data.
const dataKeySize = 32

// dataKey encrypts the chunks and indexes of one segment with AES-GCM. Each is stored as a random nonce of 12 bytes,
// the ciphertext, and a tag of 16 bytes. A nil *dataKey leaves the data unchanged.
type dataKey struct {
	aead cipher.AEAD
	aad  []byte
}

func makeDataKey(secret, aad []byte) (*dataKey, error) {
	block, err := aes.NewCipher(secret)
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return &dataKey{aead: aead, aad: aad}, err
}

// overhead returns the number of bytes that seal adds.
func (k *dataKey) overhead() int32 {
	if k == nil {
		return 0
	}
	return int32(k.aead.Overhead())
}

// seal encrypts plain and appends the result to dst.
func (k *dataKey) seal(dst, plain []byte) []byte {
	if k == nil {
		return append(dst, plain...)
	}
	return k.aead.Seal(dst, nil, plain, k.aad)
}

// open decrypts sealed in place.
func (k *dataKey) open(sealed []byte) ([]byte, error) {
	if k == nil {
		return sealed, nil
	}
	return k.aead.Open(sealed[:0], nil, sealed, k.aad)
}

// wrappedKey is a dataKey as it is stored in a manifest.
type wrappedKey struct {
	// DataKey is the ID of a key pair, a colon, and the encrypted key in base64.
	DataKey string `json:"dataKey"`
	AAD     []byte `json:"aad"`
}

// keyRing holds the RSA key pairs that encrypt data keys, with OAEP and SHA3-512. New segments use the active pair.
type keyRing struct {
	active string
	pairs  map[string]*rsa.PrivateKey
}

// loadKeyRing reads the key files that the plug-in's settings name.
func loadKeyRing(settings map[string]string, fsys vfs.FS) (*keyRing, error) {
	ring := &keyRing{active: settings["encryption.key.pair.id"], pairs: map[string]*rsa.PrivateKey{}}
	ids := strings.FieldsFunc(settings["encryption.key.pairs"], func(r rune) bool { return r == ',' || r == ' ' })
	if !slices.Contains(ids, ring.active) || strings.Contains(ring.active, ":") {
		return nil, fmt.Errorf("rsm.config.encryption.key.pair.id is %q; "+
			"set it to an ID from rsm.config.encryption.key.pairs that contains no colon", ring.active)
	}
	for _, id := range ids {
		stem := "encryption.key.pairs." + id
		private, err := loadKey[*rsa.PrivateKey](settings, stem+".private.key.file", fsys, x509.ParsePKCS8PrivateKey)
		if err != nil {
			return nil, err
		}
		public, err := loadKey[*rsa.PublicKey](settings, stem+".public.key.file", fsys, x509.ParsePKIXPublicKey)
		if err != nil {
			return nil, err
		}
		if !public.Equal(private.Public()) {
			return nil, fmt.Errorf("the two key files of rsm.config.%s do not belong together; "+
				"derive the public key from the private key", stem)
		}
		ring.pairs[id] = private
	}
	if _, _, err := ring.newDataKey(); err != nil {
		return nil, err
	}
	return ring, nil
}

func loadKey[K any](settings map[string]string, name string, fsys vfs.FS, parse func([]byte) (any, error)) (K, error) {
	var none K
	path := settings[name]
	if path == "" {
		return none, fmt.Errorf("rsm.config.%s is not set; set it to the path of a PEM file", name)
	}
	data, err := vfs.ReadFile(fsys, path)
	if err != nil {
		return none, fmt.Errorf("read rsm.config.%s: %w", name, err)
	}
	if block, _ := pem.Decode(data); block != nil {
		parsed, err := parse(block.Bytes)
		if key, ok := parsed.(K); ok && err == nil {
			return key, nil
		}
	}
	return none, fmt.Errorf("rsm.config.%s: %s holds no usable RSA key; "+
		"the file must begin with BEGIN PUBLIC KEY or BEGIN PRIVATE KEY", name, path)
}

// newDataKey generates the key for a new segment.
func (r *keyRing) newDataKey() (*wrappedKey, *dataKey, error) {
	secret, aad := make([]byte, dataKeySize), make([]byte, dataKeySize)
	rand.Read(secret)
	rand.Read(aad)
	encrypted, err := rsa.EncryptOAEP(sha3.New512(), rand.Reader, &r.pairs[r.active].PublicKey, secret, nil)
	if err != nil {
		return nil, nil, fmt.Errorf("encrypt a data key with the key pair %q: %w; use at least 2048 bits",
			r.active, err)
	}
	key, err := makeDataKey(secret, aad)
	return &wrappedKey{DataKey: r.active + ":" + base64.StdEncoding.EncodeToString(encrypted), AAD: aad}, key, err
}

// unwrap decrypts the key of a segment. The ring is nil if encryption is disabled. The error does not match
// ErrDamaged, because a wrong setting is the more likely cause.
func (r *keyRing) unwrap(w *wrappedKey) (*dataKey, error) {
	id, encoded, _ := strings.Cut(w.DataKey, ":")
	if r == nil || r.pairs[id] == nil {
		return nil, fmt.Errorf("the segment is encrypted with the key pair %.64q, which is not configured; "+
			"set rsm.config.encryption.enabled=true and add the pair to rsm.config.encryption.key.pairs", id)
	}
	secret, err := base64.StdEncoding.DecodeString(encoded)
	if err == nil {
		secret, err = rsa.DecryptOAEP(sha3.New512(), nil, r.pairs[id], secret, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("decrypt the data key with the key pair %q: %w; "+
			"check that its files are those with which the segment was uploaded", id, err)
	}
	return makeDataKey(secret, w.AAD)
}
