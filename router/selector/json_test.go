package selector

import (
	"encoding/json"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
)

func BenchmarkLastFieldOfAnOrder(b *testing.B) {
	body := []byte(`{"id":"8155bc54-5f84-d965-2f10-12ef2bdfb6eb","lines":[` +
		strings.Repeat(`{"sku":"SKU-04711","quantity":3,"price":19.99,"currency":"EUR","warehouse":"hall-7"},`, 7) + `{}],"total":419.79}`)
	b.SetBytes(int64(len(body)))
	for b.Loop() {
		lookupJSON(body, []step{{key: "total"}})
	}
}

func TestShortNumbersAreParsedAsStrconvDoes(t *testing.T) {
	r, parsed := rand.New(rand.NewPCG(1, 1)), 0
	for range 100_000 {
		word := make([]byte, r.IntN(18))
		for i := range word {
			const alphabet = "0123456789012345678901234567890123456789...-+e"
			word[i] = alphabet[r.IntN(len(alphabet))]
		}
		var want Value
		if n, err := strconv.ParseInt(string(word), 10, 64); err == nil {
			want = Int(n)
		} else if f, err := strconv.ParseFloat(string(word), 64); err == nil {
			want = Float(f)
		}
		if got, _ := lookupJSON([]byte("["+string(word)+"]"), []step{{}}); got != want {
			t.Fatalf("%s is %v, want %v", word, got, want)
		}
		if !shortNumber(word).IsNull() {
			parsed++
		}
	}
	if parsed < 10_000 {
		t.Errorf("only %d words were short numbers", parsed)
	}
}

func FuzzAnyValueIsSkipped(f *testing.F) {
	long := `"` + strings.Repeat("x", 60) + `"`
	for _, item := range []string{`1`, `"]"`, `"}"`, `"{"`, `"["`, `"\"]"`, `"\\"`, `[` + long + `]`, `{"a":` + long + `}`} {
		f.Add(`[` + long + `,` + item + `,` + item + `]`)
		f.Add(`{` + long + `:` + item + `,"b":` + item + `}`)
	}
	f.Fuzz(func(t *testing.T, value string) {
		got, _ := lookupJSON([]byte(`{"a":`+value+`,"b":7}`), []step{{key: "b"}})
		if json.Valid([]byte(value)) && !equal(got, Int(7)) {
			t.Errorf("the field after %s is %v", value, got)
		}
	})
}
