package function

import (
	"encoding/binary"
	"math"
	"math/big"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/sql/types"
)

// exactBits is a precision at which no operation on sums rounds. The product of two DOUBLE values spans less than 4,200
// bits. A number only occupies the bits that it needs.
const exactBits = 8192

// sums is the state of SUM, AVG, the variances and the correlation. It has no rounding errors, so a result is rounded
// only once. It therefore depends neither on the order of the rows nor on rows that have been subtracted.
//
// Differs from ksqlDB: sums, means, variances and correlations are computed exactly and rounded once, so they can
// differ from ksqlDB in the last digits of a DOUBLE. In ksqlDB, a NaN or a very large number in a table still affects
// the result after its row has been corrected.
type sums struct {
	// counts has the number of rows, and then the numbers of values that are not finite. The terms omit those values.
	counts [4]int64
	// terms has as many of the sums of x, x², y, y² and xy as the function needs.
	terms []big.Float
	// operand and spare are buffers.
	operand, spare big.Float
}

// These are the indexes of sums.counts.
const (
	rowCount = iota
	nanCount
	positiveInfinities
	negativeInfinities
)

// These are the indexes of sums.terms.
const (
	sumX = iota
	sumXX
	sumY
	sumYY
	sumXY
)

var errMalformedSums = types.ErrInternal.Errorf("the stored state of an aggregate function is malformed")

// exactly makes g keep the terms up to lastTerm. The state is nil, the encoding of sums, or a *sums in an Accumulator.
func exactly(g *Aggregator, lastTerm int, include func(s *sums, sign int64, a Args), result func(*sums) (any, error)) {
	load := func(state any) (*sums, error) { return sumsOf(state, lastTerm) }
	signed := func(sign int64) step {
		return func(state any, a Args) (any, error) {
			s, err := load(state)
			include(s, sign, a)
			return s.encode(), err
		}
	}
	g.add, g.subtract = signed(1), signed(-1)
	g.addInPlace = func(state any, a Args) (any, error) {
		s, err := load(state)
		include(s, 1, a)
		return s, err
	}
	g.merge = func(x, y any) (any, error) {
		s, err := load(x)
		if err != nil {
			return nil, err
		}
		other, err := load(y)
		s.merge(other)
		return s.encode(), err
	}
	g.result = func(state any) (any, error) {
		s, err := load(state)
		if err != nil {
			return nil, err
		}
		return result(s)
	}
}

func sumsOf(state any, lastTerm int) (*sums, error) {
	if s, ok := state.(*sums); ok {
		return s, nil
	}
	s := &sums{terms: make([]big.Float, lastTerm+1)}
	return s, s.decode(valueOrZero[[]byte](state))
}

// includeRow adds or subtracts a row with the arguments x and perhaps y.
func (s *sums) includeRow(sign int64, a Args) {
	s.counts[rowCount] += sign
	x, isFiniteX := s.exact(&s.operand, sign, a[0])
	if isFiniteX {
		s.add(sumX, sign, x)
	}
	if isFiniteX && len(s.terms) > sumXX {
		s.add(sumXX, sign, product(x, x))
	}
	if len(s.terms) <= sumY {
		return
	}
	if y, isFiniteY := s.exact(new(big.Float), sign, a[1]); isFiniteX && isFiniteY {
		s.add(sumY, sign, y)
		s.add(sumYY, sign, product(y, y))
		s.add(sumXY, sign, product(x, y))
	}
}

// exact sets z to a number, or to the coefficient of a DECIMAL. It counts a value that is not finite instead.
func (s *sums) exact(z *big.Float, sign int64, v any) (_ *big.Float, isFinite bool) {
	z.SetPrec(0) // The setters then choose a precision that fits.
	switch v := v.(type) {
	case decimal.Decimal:
		return z.SetInt(v.Coefficient()), true
	case float64:
		switch {
		case math.IsNaN(v):
			s.counts[nanCount] += sign
		case math.IsInf(v, 1):
			s.counts[positiveInfinities] += sign
		case math.IsInf(v, -1):
			s.counts[negativeInfinities] += sign
		default:
			return z.SetFloat64(v), true
		}
		return nil, false
	}
	return z.SetInt64(toBigint(v)), true
}

func (s *sums) add(term int, sign int64, x *big.Float) {
	// An operation whose result is also its operand would allocate.
	s.spare.SetPrec(exactBits)
	if sign > 0 {
		s.spare.Add(&s.terms[term], x)
	} else {
		s.spare.Sub(&s.terms[term], x)
	}
	s.spare.SetPrec(s.spare.MinPrec()) // Otherwise trailing zeros would accumulate.
	s.spare, s.terms[term] = s.terms[term], s.spare
}

func (s *sums) merge(other *sums) {
	for i, n := range other.counts {
		s.counts[i] += n
	}
	for i := range other.terms {
		s.add(i, 1, &other.terms[i])
	}
}

// encode returns the counts as varints, followed by the length and the gob encoding of each term.
func (s *sums) encode() []byte {
	data := make([]byte, 0, 8+32*len(s.terms))
	for _, n := range s.counts {
		data = binary.AppendVarint(data, n)
	}
	for i := range s.terms {
		term, _ := s.terms[i].GobEncode() // It never fails.
		data = append(binary.AppendVarint(data, int64(len(term))), term...)
	}
	return data
}

// decode reverses encode. Empty data leaves s unchanged.
func (s *sums) decode(data []byte) error {
	if len(data) == 0 {
		return nil
	}
	next := func() int64 {
		n, size := binary.Varint(data)
		data = data[max(size, 0):]
		return n
	}
	for i := range s.counts {
		s.counts[i] = next()
	}
	for i := range s.terms {
		size := next()
		if size <= 0 || size > int64(len(data)) || s.terms[i].GobDecode(data[:size]) != nil {
			return errMalformedSums
		}
		data = data[size:]
	}
	return nil
}

func (s *sums) rows() int64 { return s.counts[rowCount] }

// nonFinite returns the sum of the values that are not finite, or 0 if there are none.
func (s *sums) nonFinite() (sum float64) {
	for i, v := range [...]float64{nanCount: math.NaN(), math.Inf(1), math.Inf(-1)} {
		if s.counts[i] > 0 {
			sum += v
		}
	}
	return sum
}

// total returns the sum of x as a value of a numeric type. It fails if an integer or a DECIMAL does not fit.
func (s *sums) total(t *types.Type) (any, error) {
	switch t.Kind {
	case types.DoubleKind:
		if special := s.nonFinite(); special != 0 {
			return special, nil
		}
		return rounded(&s.terms[sumX]), nil
	case types.DecimalKind:
		coefficient, _ := s.terms[sumX].Int(nil)
		return FitDecimal(decimal.NewFromBigInt(coefficient, -int32(t.Scale)), t)
	}
	if n, accuracy := s.terms[sumX].Int64(); accuracy == big.Exact {
		return n, nil
	}
	return nil, types.ErrData.Errorf("the sum is too large for BIGINT").WithHint("cast the values to DECIMAL(38, 0)")
}

// mean needs at least one row. scale is that of a DECIMAL, or 0.
func (s *sums) mean(scale int) float64 {
	if special := s.nonFinite(); special != 0 {
		return special
	}
	divisor := exactInteger(s.rows())
	if scale > 0 {
		divisor = new(big.Float).SetInt(decimal.New(s.rows(), int32(scale)).BigInt())
	}
	return rounded(quotient(&s.terms[sumX], divisor))
}

// variance returns the variance, or the standard deviation if isRoot is true. correction is 1 for a sample and 0 for a
// population. The result is nil if there are too few rows.
func (s *sums) variance(correction int64, isRoot bool) any {
	switch {
	case s.rows() <= correction:
		return nil
	case s.nonFinite() != 0:
		return math.NaN()
	}
	v := quotient(s.comoment(sumX, sumX, sumXX), product(exactInteger(s.rows()), exactInteger(s.rows()-correction)))
	if isRoot {
		return squareRoot(v)
	}
	return rounded(v)
}

// correlation returns Pearson's coefficient. It reports false if the values are finite and x or y does not vary.
func (s *sums) correlation() (float64, bool) {
	if s.nonFinite() != 0 {
		return math.NaN(), true
	}
	xy, spread := s.comoment(sumX, sumY, sumXY), product(s.comoment(sumX, sumX, sumXX), s.comoment(sumY, sumY, sumYY))
	if spread.Sign() == 0 {
		return math.NaN(), false
	}
	return float64(xy.Sign()) * squareRoot(quotient(product(xy, xy), spread)), true
}

// comoment returns n·Σab − Σa·Σb, which is n times the sum of the products of the deviations from the means.
func (s *sums) comoment(a, b, ab int) *big.Float {
	z := product(exactInteger(s.rows()), &s.terms[ab])
	return z.Sub(z, product(&s.terms[a], &s.terms[b]))
}

func exactInteger(n int64) *big.Float { return new(big.Float).SetInt64(n) }

func product(x, y *big.Float) *big.Float { return new(big.Float).SetPrec(exactBits).Mul(x, y) }

// quotient has the precision of a DOUBLE, but cannot overflow.
func quotient(x, y *big.Float) *big.Float { return new(big.Float).SetPrec(53).Quo(x, y) }

func rounded(x *big.Float) float64 {
	f, _ := x.Float64()
	return f
}

// squareRoot also works if only the root is in the range of a DOUBLE.
func squareRoot(x *big.Float) float64 {
	half := x.MantExp(nil) / 2
	return math.Ldexp(math.Sqrt(rounded(new(big.Float).SetMantExp(x, -2*half))), half)
}
