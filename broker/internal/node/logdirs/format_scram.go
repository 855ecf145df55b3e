package logdirs

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/security/scram"
)

// scramRecords returns the records of the users in AddSCRAM. Its errors never quote the input, which contains
// passwords.
func (o *FormatOptions) scramRecords() ([]metadata.Record, error) {
	var records []metadata.Record
	for i, text := range o.AddSCRAM {
		record, err := parseSCRAM(text)
		if err != nil {
			return nil, fmt.Errorf(
				"--add-scram number %d: %w; the expected form is 'SCRAM-SHA-512=[name=alice,password=secret]'",
				i+1, err)
		}
		records = append(records, record)
	}
	return records, nil
}

// initialUserRecords returns the records of the users in moldau.initial.scram.users. Its errors never quote the input.
func initialUserRecords(users string) ([]metadata.Record, error) {
	var records []metadata.Record
	for entry := range strings.SplitAfterSeq(users, "];") {
		entry = strings.TrimSuffix(strings.TrimSpace(entry), ";")
		if entry == "" {
			continue
		}
		record, err := parseSCRAM(entry)
		if err != nil {
			return nil, fmt.Errorf("entry %d of moldau.initial.scram.users: %w; the expected form is "+
				"SCRAM-SHA-512=[name=alice,password=secret];SCRAM-SHA-512=[name=bob,password=secret]",
				len(records)+1, err)
		}
		records = append(records, record)
	}
	return records, nil
}

func parseSCRAM(text string) (metadata.Record, error) {
	name, list, _ := strings.Cut(text, "=[")
	list, closed := strings.CutSuffix(list, "]")
	m, known := scram.Parse(name)
	if !known || !closed {
		return nil, errors.New("want SCRAM-SHA-256 or SCRAM-SHA-512, and a list in brackets")
	}
	field := regexp.MustCompile(`^ *(name|password|salt|saltedpassword|iterations)=(?:"([^"]*)"|([^,]*))(?:,|$)`)
	fields := map[string]string{}
	for list != "" {
		found := field.FindStringSubmatch(list)
		if found == nil {
			return nil, errors.New("want only name, password, salt, saltedpassword and iterations, with quotes " +
				"around values that contain a comma")
		}
		fields[found[1]] = found[2] + found[3]
		list = list[len(found[0]):]
	}
	iterations, err := strconv.Atoi(cmp.Or(fields["iterations"], strconv.Itoa(scram.MinIterations)))
	if err != nil || iterations < scram.MinIterations || iterations > scram.MaxIterations {
		return nil, fmt.Errorf("want iterations from %d to %d", scram.MinIterations, scram.MaxIterations)
	}
	u := kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		Name:       fields["name"],
		Mechanism:  int8(m),
		Iterations: int32(iterations),
		Salt:       scram.NewSalt(),
	}
	if fields["salt"] != "" {
		if u.Salt, err = base64.StdEncoding.DecodeString(fields["salt"]); err != nil {
			return nil, fmt.Errorf("salt: %w", err)
		}
	}
	switch password, salted := fields["password"], fields["saltedpassword"]; {
	case password != "" && salted == "":
		u.SaltedPassword, err = m.SaltedPassword(password, u.Salt, u.Iterations)
	case password == "" && salted != "" && fields["salt"] != "":
		u.SaltedPassword, err = base64.StdEncoding.DecodeString(salted)
	default:
		err = errors.New("want either a password, or a saltedpassword and its salt")
	}
	if err != nil {
		return nil, err
	}
	return controller.ScramRecord(&u)
}
