package render

import (
	"bytes"
	"testing"
)

func TestEscapingByWordsEqualsEscapingByBytes(t *testing.T) {
	check := func(text []byte) {
		want := []byte{'"'}
		for i := range text {
			one := appendText(nil, text[i:i+1])
			want = append(want, one[1:len(one)-1]...)
		}
		if got := appendText(nil, text); !bytes.Equal(got, append(want, '"')) {
			t.Fatalf("%q: got %s", text, got)
		}
	}
	for c := range 256 {
		quoted := []byte("abcdefghijklmnopqrs")
		for at := range quoted {
			text := []byte("abcdefghijklmnopqrs")
			text[at] = byte(c)
			check(text)
			if c>>(at%8)&1 != 0 {
				quoted[at] = `"\`[at/8%2]
			}
		}
		check(quoted)
	}
}
