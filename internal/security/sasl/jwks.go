package sasl

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rsa"
	_ "crypto/sha256" // Registers SHA-256 for RS256, ES256 and similar algorithms.
	_ "crypto/sha512" // Registers SHA-384 and SHA-512 for RS384, RS512 and similar algorithms.
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
)

// This file reads JSON Web Keys (RFC 7517) and verifies signatures (RFC 7518, 3) as leniently as jose4j, which Kafka
// uses. go-jose cannot do that. It rejects keys with padded Base64, short coordinates or a malformed certificate
// member, and it verifies a token in its canonical encoding instead of the encoding that was signed.

// webKey is one entry of a JSON Web Key Set.
type webKey struct {
	id string
	// material is an *rsa.PublicKey, an *ecdsa.PublicKey, an ed25519.PublicKey or the []byte of a shared secret.
	material any
	// err is the reason why the key cannot verify signatures. An unusable key is kept in order to explain a failed
	// login.
	err error
}

// fetchKeys returns all entries of a key set. An entry that cannot be used does not affect the others (RFC 7517, 5).
//
// Differs from Kafka: an OAuth key set (JWKS) may contain a shared secret (key type oct) only if it comes from a file:
// URL. Anyone who can download the key set could sign tokens with it.
func fetchKeys(from *endpoint) ([]webKey, error) {
	text, err := from.get()
	if err != nil {
		return nil, err
	}
	var set struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(text, &set); err != nil {
		return nil, fmt.Errorf("%s is not a JSON Web Key Set: %w", from, err)
	}
	if set.Keys == nil {
		return nil, fmt.Errorf(`%s is not a JSON Web Key Set: it has no member "keys"`, from)
	}
	keys := make([]webKey, len(set.Keys))
	for i, raw := range set.Keys {
		members, key := parseClaims(raw), &keys[i]
		key.id = members.text("kid")
		key.material, key.err = parseKey(members)
		if _, secret := key.material.([]byte); secret && from.client != nil {
			key.err = errors.New("it is a shared secret, which is accepted only from a file: URL")
		}
	}
	return keys, nil
}

// parseKey returns the public key or shared secret of a JSON Web Key. It ignores certificates and thumbprints. It also
// ignores the alg field, which Kafka's JWT library (jose4j) uses only to choose between keys with the same ID.
func parseKey(members claims) (any, error) {
	if use := members.text("use"); use != "" && use != "sig" {
		return nil, fmt.Errorf(`its use is %.20q, not "sig"`, use)
	}
	switch kind := members.text("kty"); kind {
	case "RSA":
		return parseRSAKey(members)
	case "EC":
		return parseECKey(members)
	case "OKP":
		if curve := members.text("crv"); curve != "Ed25519" {
			return nil, fmt.Errorf("its curve %.20q is not supported, only Ed25519 is", curve)
		}
		x, err := members.bytes("x")
		if err == nil && len(x) != ed25519.PublicKeySize {
			err = fmt.Errorf("its member x has %d bytes instead of %d", len(x), ed25519.PublicKeySize)
		}
		return ed25519.PublicKey(x), err
	case "oct":
		return members.bytes("k")
	default:
		return nil, fmt.Errorf("its key type %.20q is not supported", kind)
	}
}

func parseRSAKey(members claims) (*rsa.PublicKey, error) {
	n, e, err := members.integers("n", "e")
	if err != nil {
		return nil, err
	}
	if e.BitLen() > 31 {
		return nil, fmt.Errorf("its exponent has %d bits, and at most 31 are supported", e.BitLen())
	}
	return &rsa.PublicKey{N: n, E: int(e.Int64())}, nil
}

func parseECKey(members claims) (*ecdsa.PublicKey, error) {
	name := members.text("crv")
	curve := map[string]elliptic.Curve{
		"P-256": elliptic.P256(), "P-384": elliptic.P384(), "P-521": elliptic.P521(),
	}[name]
	if curve == nil {
		return nil, fmt.Errorf("its curve %.20q is not supported, only P-256, P-384 and P-521 are", name)
	}
	x, y, err := members.integers("x", "y")
	if err != nil {
		return nil, err
	}
	size := (curve.Params().BitSize + 7) / 8
	if max(x.BitLen(), y.BitLen()) > 8*size {
		return nil, fmt.Errorf("its coordinates are too large for %s", name)
	}
	const uncompressed = 4 // This is the first byte of an uncompressed point (SEC 1, section 2.3.3).
	point := slices.Concat([]byte{uncompressed}, x.FillBytes(make([]byte, size)), y.FillBytes(make([]byte, size)))
	return ecdsa.ParseUncompressedPublicKey(curve, point)
}

// algorithm is a JWT signature algorithm. family determines the key type, for example RS for RS256.
type algorithm struct {
	family string
	hash   crypto.Hash
}

// parseAlgorithm reads the alg of a token's header, and reports whether it is supported.
func parseAlgorithm(name string) (algorithm, bool) {
	if name == "EdDSA" {
		return algorithm{family: name}, true
	}
	if len(name) != len("RS256") {
		return algorithm{}, false
	}
	hashes := map[string]crypto.Hash{"256": crypto.SHA256, "384": crypto.SHA384, "512": crypto.SHA512}
	a := algorithm{name[:2], hashes[name[2:]]}
	return a, a.hash != 0 && slices.Contains([]string{"RS", "PS", "ES", "HS"}, a.family)
}

var errSignature = errors.New("the signature does not match")

// verify checks that signature is a valid signature of text by this key, and returns an error if it is not. The key
// type must match the algorithm, so a public key is never used as a shared secret.
func (k *webKey) verify(a algorithm, text, signature []byte) error {
	if k.err != nil {
		return k.err
	}
	digest := func() []byte {
		h := a.hash.New()
		h.Write(text)
		return h.Sum(nil)
	}
	fits, valid := false, false
	switch key := k.material.(type) {
	case *rsa.PublicKey:
		switch a.family {
		case "RS":
			return rsa.VerifyPKCS1v15(key, a.hash, digest(), signature)
		case "PS":
			return rsa.VerifyPSS(key, a.hash, digest(), signature, nil)
		}
	case *ecdsa.PublicKey:
		// The algorithm ES512 uses the curve P-521, so cap the key size at 512 bits.
		fits = a.family == "ES" && 8*a.hash.Size() == min(key.Params().BitSize, 512)
		r, s := signature[:len(signature)/2], signature[len(signature)/2:]
		valid = fits && ecdsa.Verify(key, digest(), new(big.Int).SetBytes(r), new(big.Int).SetBytes(s))
	case ed25519.PublicKey:
		fits = a.family == "EdDSA"
		valid = fits && ed25519.Verify(key, text, signature)
	case []byte:
		fits = a.family == "HS" && len(key) >= a.hash.Size()
		if fits {
			mac := hmac.New(a.hash.New, key)
			mac.Write(text)
			valid = hmac.Equal(mac.Sum(nil), signature)
		}
	}
	switch {
	case !fits:
		return errors.New("its type or size does not fit the token's algorithm")
	case !valid:
		return errSignature
	}
	return nil
}
