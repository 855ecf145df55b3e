package logdirs

import (
	"encoding/base64"
	"strings"
	"testing"

	"moldau.dev/moldau/broker/internal/metadata"
)

func TestParseSCRAMDerivesKeysAndHidesPasswordsInErrors(t *testing.T) {
	// The user, the password and the salt come from the example in RFC 7677.
	for _, secret := range []string{
		"password=pencil", `saltedpassword="xKSVEDI6tPlSysH6mUQZOeeOp01r6B3fcJbodRPcYV0=",iterations=4096`,
	} {
		r, err := parseSCRAM(`SCRAM-SHA-256=[name="user",salt="W22ZaJ0SNY7soEsUEjb6gQ==",` + secret + "]")
		if err != nil || base64.StdEncoding.EncodeToString(r.(*metadata.UserScramCredentialRecord).StoredKey) !=
			"WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=" {
			t.Errorf("%s: %+v, %v", secret, r, err)
		}
	}
	for text, want := range map[string]string{
		"PLAIN=[name=a,password=hush]":                      "want SCRAM-SHA-256",
		"SCRAM-SHA-256=[name=a,password=x,hush]":            "quotes",
		"SCRAM-SHA-256=[password=hush]":                     "Username",
		"SCRAM-SHA-256=[name=a,saltedpassword=hush]":        "its salt",
		"SCRAM-SHA-256=[name=a,password=hush,iterations=1]": "from 4096",
	} {
		_, err := parseSCRAM(text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}
