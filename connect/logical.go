package connect

import (
	"math/big"
	"strconv"
	"time"
)

// These are the schema names of Kafka Connect's logical types. A logical value has the Go representation of its
// physical type.
const (
	// DecimalName marks bytes that hold a decimal number times 10^scale, in big-endian two's complement.
	DecimalName = "org.apache.kafka.connect.data.Decimal"
	// DateName marks an int32 that counts the days since 1970-01-01.
	DateName = "org.apache.kafka.connect.data.Date"
	// TimeName marks an int32 that counts the milliseconds since midnight.
	TimeName = "org.apache.kafka.connect.data.Time"
	// TimestampName marks an int64 that counts the milliseconds since 1970-01-01T00:00:00Z.
	TimestampName = "org.apache.kafka.connect.data.Timestamp"
)

const secondsPerDay = 24 * 60 * 60

// DecimalSchema returns a new schema for decimals with scale digits after the decimal point.
func DecimalSchema(scale int) *Schema {
	return &Schema{
		Type: TypeBytes, Name: DecimalName, Version: 1, Parameters: []Parameter{{"scale", strconv.Itoa(scale)}},
	}
}

// DateSchema returns a new schema for dates. See DateName.
func DateSchema() *Schema { return &Schema{Type: TypeInt32, Name: DateName, Version: 1} }

// TimeSchema returns a new schema for times of day. See TimeName.
func TimeSchema() *Schema { return &Schema{Type: TypeInt32, Name: TimeName, Version: 1} }

// TimestampSchema returns a new schema for instants. See TimestampName.
func TimestampSchema() *Schema { return &Schema{Type: TypeInt64, Name: TimestampName, Version: 1} }

// Scale returns the number of digits after the decimal point of a decimal schema, and 0 for other schemas.
func (s *Schema) Scale() int {
	scale, _ := strconv.Atoi(s.Parameter("scale"))
	return scale
}

// DecimalBytes returns the value of a decimal. unscaled is the number times 10^scale. The result is as short as
// possible, like that of Java's BigInteger.toByteArray.
func DecimalBytes(unscaled *big.Int) []byte {
	if unscaled.Sign() >= 0 {
		return unscaled.FillBytes(make([]byte, unscaled.BitLen()/8+1))
	}
	inverted := new(big.Int).Not(unscaled)
	value := inverted.FillBytes(make([]byte, inverted.BitLen()/8+1))
	for i := range value {
		value[i] = ^value[i]
	}
	return value
}

// UnscaledDecimal is the inverse of DecimalBytes.
func UnscaledDecimal(value []byte) *big.Int {
	unscaled := new(big.Int).SetBytes(value)
	if len(value) > 0 && value[0] >= 0x80 {
		unscaled.Sub(unscaled, new(big.Int).Lsh(big.NewInt(1), uint(8*len(value))))
	}
	return unscaled
}

// Days returns the value of a date: the days from 1970-01-01 to the calendar day of t in its own location.
func Days(t time.Time) int32 {
	year, month, day := t.Date()
	return int32(time.Date(year, month, day, 0, 0, 0, 0, time.UTC).Unix() / secondsPerDay)
}

// Time converts a date, a time of day or a timestamp to an instant in UTC. A time of day falls on 1970-01-01. The
// result is false for null, and for data of other schemas.
func (d Data) Time() (time.Time, bool) {
	if d.Schema == nil {
		return time.Time{}, false
	}
	switch value := d.Value.(type) {
	case int32:
		switch d.Schema.Name {
		case DateName:
			return time.Unix(int64(value)*secondsPerDay, 0).UTC(), true
		case TimeName:
			return time.UnixMilli(int64(value)).UTC(), true
		}
	case int64:
		if d.Schema.Name == TimestampName {
			return time.UnixMilli(value).UTC(), true
		}
	}
	return time.Time{}, false
}
