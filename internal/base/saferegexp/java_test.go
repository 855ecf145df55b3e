package saferegexp

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
)

// find reports whether a Java regular expression matches s. It fails after 200,000 steps of compiling and matching.
func find(expression, s string) (bool, error) {
	left := 200_000
	j, err := CompileJava(expression, func(steps int) bool {
		left -= steps
		return left >= 0
	})
	if err != nil {
		return false, err
	}
	return j.Find(s)
}

// The expected results come from java.util.regex.
func TestExpressionsMatchLikeJavaRegex(t *testing.T) {
	for _, c := range []struct{ expression, matching, other string }{
		{`^\u0041$`, "A", "u0041"},
		{`^\uD83D\uDE00\0101\x42\cA\e$`, "😀AB\x01\x1b", "😀"},
		{`^(?=.*\d)(?!.*x).{3}$`, "ab1", "ax1"},
		{`(?<=a|bc)d(?<!cd)`, "ad", "bcd"},
		{`^(?<q>["'])(a)\2\k<q>$`, `"aa"`, `"aa'`},
		{`^(?>a|ab)c`, "ac", "abc"},
		{`^a*+[ab]`, "aab", "aa"},
		{`^[a-z&&[^x]]$`, "y", "x"},
		{`^[a[0-9]]$`, "5", "5]"},
		{`^[\w-.]+$`, "a-b.c", "a,b"},
		{`^[]\Q^]\E]\Q.*\E$`, "].*", "]ab"},
		{`^\p{Alpha}\p{IsAlphabetic}\p{IsGreek}\PL$`, "aéλ1", "ééλ1"},
		{`^\s\h\v\R$`, "\v\u00a0\n\r\n", "\u00a0 \n\n"},
		{`^a.b$`, "a b", "a\rb"},
		{`^a$`, "a\r\n", "a\n\n"},
		{`(?m)^b$`, "a\rb\u2028c", "ab\nc"},
		{`(?i)^ké$`, "Ké", "KÉ"},
		{`(?iu)^é(?-i)a`, "Éa", "ÉA"},
		{"(?x) a b # comment\n [c d]", "abd", "ab "},
		{`^.{2,4096}$`, strings.Repeat("é", 4096), strings.Repeat("é", 4097)},
	} {
		for s, want := range map[string]bool{c.matching: true, c.other: false} {
			if got, err := find(c.expression, s); got != want || err != nil {
				t.Errorf("%s in %.20q: %v, %v, want %v", c.expression, s, got, err, want)
			}
		}
	}
}

func TestJavaRegexErrorsDescribeTheCause(t *testing.T) {
	for expression, want := range map[string]string{
		`a)|(b`: "unexpected )", `[a`: "missing closing ]", `*`: "missing argument", `a{2,1}`: "repeat count",
		`\y`: `escape sequence \y`, `\p{InGreek}`: `\p{InGreek} is not supported`, `(?U)\w`: "flag U is not supported",
		`[a\d&&]`: "&& at the end of a class is not supported",
		`(?!a)`:   "lookahead is not supported", `a{1001}`: "1,000 times is not supported",
		strings.Repeat("(", 1000): "too large", strings.Repeat(`\pL`, 1000): "too large",
		`((a{999}){999}){999}`: "too large", "(?iu)" + strings.Repeat("[\x00-\U0010ffff]", 1000): "too large",
	} {
		if _, err := ToRE2(expression); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: %v, want %s", expression, err, want)
		}
	}
}

func TestJavaRegexMatchingStopsAtStepBudget(t *testing.T) {
	long := strings.Repeat("a", 100_000)
	for expression, s := range map[string]string{
		`^(?=(a+)+b)`: long[:100], `(?=a)a*b`: long, `(?<=ba*)c`: long, `^(?:(?!b).)*$`: long, `(a*)\1*b`: long,
		`(?!(a|a)*b)`: long[:100], "(?=)" + strings.Repeat("(|)", 100) + "b": "",
	} {
		if _, err := find(expression, s); !errors.Is(err, ErrTooExpensive) {
			t.Errorf("%.40s: %v", expression, err)
		}
	}
	if found, err := find(`^(a+)+b`, long); found || err != nil {
		t.Errorf("an expression that needs no backtracking must take linear time: %v, %v", found, err)
	}
}

func TestLongInputWithTrailingNewlineMatchesWithinStepLimit(t *testing.T) {
	text := strings.Repeat("a", 30_000) + "\n"
	for expression, want := range map[string]bool{`^(.|\n)*$`: true, `^(\w+\s?)*$`: true, `\S+@\S+`: false} {
		if got, err := find(expression, text); got != want || err != nil {
			t.Errorf("%s: %v, %v, want %v", expression, got, err, want)
		}
	}
}

func TestRE2TranslationsAreShortAndMatchTheSameCharacters(t *testing.T) {
	if translated, err := ToRE2(strings.Repeat("orders.eu.a.*|", 25) + "x"); err != nil || len(translated) > 2000 {
		t.Errorf("the translation has %d bytes: %v", len(translated), err)
	}
	for _, r := range "\x00\n !$(*+,-./09:?[\\]^_a{|}é\ufffd\ud7ff\U0010ffff" {
		for _, form := range []string{`\x{%x}`, `[\x{%x}z]`, `[^\x{%x}]`, `[\x{%x}-\x{10ffff}]`} {
			expression := fmt.Sprintf(form, r)
			got, err := CompileJavaFullMatch(expression)
			if err != nil {
				t.Fatal(expression, err)
			}
			want := regexp.MustCompile("^" + expression + "$")
			for _, c := range []rune{r - 1, r, r + 1, '\\', '-', '^', 'z'} {
				if s := string(c); got.MatchString(s) != want.MatchString(s) {
					t.Errorf("%s became %q, which differs for %q", expression, got, s)
				}
			}
		}
	}
}

// generate returns a random regular expression. It picks one of the templates in forms and replaces each @ with a
// generated subexpression.
func generate(r *rand.Rand, depth int, forms []string) string {
	form := forms[r.IntN(len(forms))]
	for strings.Contains(form, "@") {
		inner := "a"
		if depth > 0 {
			inner = generate(r, depth-1, forms)
		}
		form = strings.Replace(form, "@", inner, 1)
	}
	return form
}

func TestBacktrackingAgreesWithPackageRegexp(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	forms := strings.Fields(`a b é . [^a] [ab] \w \b \B ^ $ @@ @@ @@@ @|@
		(@)* (@)+? (@)? (@){2} (@){1,2} a* .+? b{1,2}`)
	for range 2000 {
		expression := generate(r, 3, forms)
		j, err := CompileJava(expression, func(int) bool { return true })
		if err != nil {
			t.Fatal(expression, err)
		}
		for range 10 {
			s := generate(r, 5, []string{"", "a@", "a@", "b@", "é@", " @", "@\n"})
			want, _ := j.Find(s)
			if got, err := backtrack(j, s); err != nil || got != want {
				t.Fatalf("%s in %q: %v, %v", expression, s, got, err)
			}
		}
	}
}

func FuzzJava(f *testing.F) {
	f.Add(`(?ix)(?<n>[^a-c&&\p{L}]\Q.\E){1,2}+(?<!\u0041|\07)\k<n>\1$`, "d.d.")
	f.Fuzz(func(_ *testing.T, expression, s string) { _, _ = find(expression, s) })
}
