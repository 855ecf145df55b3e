package ssl

import (
	"bytes"
	"crypto/cipher"
	"crypto/des"
	"crypto/sha1"
	"crypto/x509"
	"encoding/asn1"
	"encoding/binary"
	"slices"
	"unicode/utf16"
)

// decryptTripleDES decrypts a PKCS#8 key that uses pbeWithSHAAnd3-KeyTripleDES-CBC (RFC 7292). Encrypted PEM keys for
// Kafka commonly use this scheme because Java 17 supports no newer one for PEM. No Go library offers it outside of
// PKCS12 files.
func decryptTripleDES(der []byte, password string) (key any, ok bool) {
	var info struct {
		Algorithm struct {
			ID         asn1.ObjectIdentifier
			Parameters struct {
				Salt       []byte
				Iterations int
			}
		}
		Data []byte
	}
	const maxIterations = 10_000_000
	_, err := asn1.Unmarshal(der, &info)
	p := info.Algorithm.Parameters
	if err != nil || info.Algorithm.ID.String() != "1.2.840.113549.1.12.1.3" || len(info.Data)%des.BlockSize != 0 ||
		p.Iterations > maxIterations {
		return nil, false
	}
	var secret []byte
	for _, unit := range utf16.Encode([]rune(password + "\x00")) {
		secret = binary.BigEndian.AppendUint16(secret, unit)
	}
	const forKey, forIV = 1, 2
	// The key size is correct, so NewTripleDESCipher cannot fail.
	block, _ := des.NewTripleDESCipher(derive(forKey, secret, p.Salt, p.Iterations, 3*des.BlockSize))
	plain := make([]byte, len(info.Data))
	cipher.NewCBCDecrypter(block, derive(forIV, secret, p.Salt, p.Iterations, des.BlockSize)).
		CryptBlocks(plain, info.Data)
	key, err = x509.ParsePKCS8PrivateKey(plain) // ParsePKCS8PrivateKey ignores the CBC padding after the key.
	return key, err == nil
}

// derive implements the key derivation function of RFC 7292, appendix B.2, with SHA-1.
func derive(purpose byte, secret, salt []byte, iterations, size int) (out []byte) {
	const v = sha1.BlockSize
	blocks := func(b []byte) []byte { return bytes.Repeat(b, v)[:(len(b)+v-1)/v*v] }
	input := slices.Concat(blocks([]byte{purpose}), blocks(salt), blocks(secret))
	for len(out) < size {
		sum := sha1.Sum(input)
		for range iterations - 1 {
			sum = sha1.Sum(sum[:])
		}
		out = append(out, sum[:]...)
		for block := range slices.Chunk(input[v:], v) {
			for i, carry := v-1, 1; i >= 0; i, carry = i-1, carry>>8 {
				carry += int(block[i]) + int(sum[i%len(sum)])
				block[i] = byte(carry)
			}
		}
	}
	return out[:size]
}
