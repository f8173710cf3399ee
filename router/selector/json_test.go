package selector

import (
	"encoding/json"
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
