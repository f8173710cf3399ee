package search

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

func TestProbeFindsAPatternAtEveryPlace(t *testing.T) {
	for _, pattern := range []string{"7", "ab", "4711", "m\xfcller", "3f2a19c4-95d5-65ef-66e7-dff9f98764da"} {
		p := newProbe([]byte(pattern))
		for starts := 1; starts < 240; starts++ {
			for at := range starts {
				text := bytes.Repeat([]byte{'.'}, starts+len(pattern)-1)
				copy(text[at:], pattern)
				text[at] ^= caseBit
				if p.index(text, starts) != at || p.indexPortable(text, starts) != at || !p.mayBeIn(text) || p.mayBeIn(text[:at+len(pattern)-1]) {
					t.Fatalf("%q in %q", pattern, text)
				}
			}
		}
	}
}

func TestProbesRejectNoTextThatHasTheWord(t *testing.T) {
	parts := []string{"a", "A", "aaaa", "1", "/", `\/`, "ü", "Ü", "\xfc", `\u00fc`, `\u00DC`, "я", "Я", "ſ", "S"}
	r, scratch := rand.New(rand.NewPCG(1, 2)), new([]byte)
	random := func(n int) (text []byte) {
		for range 1 + r.IntN(n) {
			text = append(text, parts[r.IntN(len(parts))]...)
		}
		return text
	}
	for range 5000 {
		w, text := newWord(string(random(4)), true), random(200)
		if _, end := w.find(text, true, scratch); end > 0 && !w.mayBeIn(text) {
			t.Fatalf("%q in %q", w.text, text)
		}
	}
}
