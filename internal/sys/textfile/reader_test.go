package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
	"unicode/utf16"
)

func TestReaderConvertsAcrossChunks(t *testing.T) {
	for _, want := range []string{"ab", "ab" + strings.Repeat("😀", chunkBytes), "abc" + strings.Repeat("😀", chunkBytes)} {
		wide, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+want)))
		wider, _ := binary.Append(nil, binary.BigEndian, []rune(want))
		for i, data := range [][]byte{[]byte(want), []byte(utf8Mark + utf8Mark + want + "\x1a"), wide, wide[2:], wider} {
			if got, err := io.ReadAll(NewReader(bytes.NewReader(data))); err != nil || string(got) != want {
				t.Errorf("form %d of %d bytes: got %d bytes, %v", i, len(want), len(got), err)
			}
		}
	}
}

func TestReaderReportsHalfACharacter(t *testing.T) {
	if _, err := io.ReadAll(NewReader(strings.NewReader("\xff\xfea\x00b"))); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v", err)
	}
}
