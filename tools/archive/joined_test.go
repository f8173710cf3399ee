package archive

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
)

// What cat has joined is read as one archive, to the end of the last.
func TestJoinedArchivesAreReadOneAfterTheOther(t *testing.T) {
	one, other := write(t, someHead, blocks(2)), write(t, Head{Writer: "other"}, blocks(3)[2:])
	empty := write(t, Head{}, nil)
	r, err := NewReader(bytes.NewReader(slices.Concat(one, empty, other)))
	if err != nil {
		t.Fatal(err)
	}
	for n := 1; ; n++ {
		m, err := r.Next()
		if err == io.EOF && n == 4 {
			break
		}
		if err != nil || int(m.LSN) != n || (r.Head().Writer == "other") != (n == 3) {
			t.Fatalf("message %d is %v of %+v: %v", n, m, r.Head(), err)
		}
	}
	expected, ok := r.Expected()
	if total := r.Totals(); !ok || total != expected || total.Messages != 3 || total.First != 1 || total.Last != 3 {
		t.Errorf("%+v, and the ends say %+v", total, expected)
	}
}

// Whatever is wrong where archives meet is told, and costs no message behind it.
func TestWhatStandsBetweenArchivesIsTold(t *testing.T) {
	one, other := write(t, someHead, blocks(2)), write(t, Head{Writer: "other"}, blocks(3)[2:])
	for name, row := range map[string]struct {
		data []byte
		want string
		n    int
	}{
		"text between":             {slices.Concat(one, []byte("text"), other), "unexpected data after the end of the archive", 3},
		"text at the end":          {slices.Concat(one, []byte("text")), "unexpected data after the end of the archive", 2},
		"a cut within a block":     {slices.Concat(one[:len(one)*2/3], other), tooEarly, 2},
		"a cut before the end":     {slices.Concat(one[:bytes.LastIndex(one, []byte(beginning))], other), tooEarly, 3},
		"a cut within a head":      {slices.Concat(one[:bytes.LastIndex(one, []byte(beginning))+5], other), "damaged", 3},
		"an unknown version":       {slices.Concat(one, []byte("MRARCHV\x02")), "unexpected data after the end of the archive", 2},
		"the second is cut off":    {slices.Concat(one, other[:len(other)-1]), ErrCutOff.Error(), 3},
		"the second has no blocks": {slices.Concat(one, []byte(magic)), ErrCutOff.Error(), 2},
	} {
		_, messages, errs := read(bytes.NewReader(row.data))
		if err := errors.Join(errs...); err == nil || !strings.Contains(err.Error(), row.want) || len(messages) != row.n {
			t.Errorf("%s: %d messages, %v", name, len(messages), err)
		}
	}
}
