package bodies

import (
	"strings"
	"testing"
)

func TestTextIsFoundAsItIsShownAndAsItWasMeant(t *testing.T) {
	var m Matcher
	m.Begin(labelled("application/json", "", "").Raw, []byte(`{"name":"M\u00fcller","inner":"{\"city\":\"K\\u00f6ln\"}"}`))
	for text, want := range map[string]bool{
		`"name":"M\u00fcller"`: true, `"name": "M\u00fcller"`: true, `"name": "Müller"`: true, `"city":"Köln"`: true, `"name": "Köln"`: false,
	} {
		if m.Contains([]byte(text)) != want {
			t.Errorf("%s: want %t", text, want)
		}
	}
}

func TestDeepNestingIsNotIndented(t *testing.T) {
	if text, ok := Indent([]byte(strings.Repeat("[", 5000) + strings.Repeat("]", 5000))); ok {
		t.Errorf("10,000 bytes became %d", len(text))
	}
}

func TestIsASCIILooksAtEveryByte(t *testing.T) {
	for size := range 200 {
		data := []byte(strings.Repeat("\x7f", size))
		if !IsASCII(data) {
			t.Fatalf("%d bytes of ASCII are refused", size)
		}
		for i := range data {
			if data[i] = 0x80; IsASCII(data) {
				t.Fatalf("byte %d of %d is missed", i, size)
			}
			data[i] = 0x7f
		}
	}
}
