package bodies

import (
	"mime"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
)

// inUTF8 makes UTF-8 of text in the character set that a message names, by its content type or, as some programs do, as
// its content encoding. Text that names none and is no UTF-8 is taken for Windows-1252, which has Latin-1 in it; note says
// so. What is no text stays as it is.
func inUTF8(contentType, contentEncoding string, data []byte) (text []byte, note string) {
	kind, parameters, err := mime.ParseMediaType(contentType)
	if err != nil {
		kind, _, _ = strings.Cut(contentType, ";")
	}
	names := append([]string{parameters["charset"]}, strings.Split(contentEncoding, ",")...)
	for _, name := range names {
		if set, err := htmlindex.Get(name); name != "" && err == nil {
			return converted(set, data), ""
		}
	}
	if utf8.Valid(data) || !isText(strings.TrimSpace(strings.ToLower(kind)), data) {
		return data, ""
	}
	return converted(charmap.Windows1252, data), "no UTF-8, taken for Windows-1252"
}

// converted decodes text. Many programs name a character set and send UTF-8 all the same, which hardly any other text is
// by chance; only those sets that need no byte above 127 could be.
func converted(set encoding.Encoding, data []byte) []byte {
	if name, _ := htmlindex.Name(set); utf8.Valid(data) && !strings.HasPrefix(name, "utf-16") && name != "iso-2022-jp" {
		return data
	}
	text, err := set.NewDecoder().Bytes(data)
	if err != nil {
		return data
	}
	return text
}

// isText reports whether a body that is no UTF-8 is text all the same: its type says so, or it has none and looks like it.
func isText(kind string, data []byte) bool {
	if kind != "" && !strings.HasPrefix(kind, "text/") && !isJSON(kind) && !strings.HasSuffix(kind, "xml") {
		return false
	}
	letters := 0
	for _, c := range data {
		switch {
		case c < ' ' && !strings.ContainsRune("\t\n\f\r", rune(c)), c == 0x7f, kind == "" && c >= 0x80 && c < 0xa0:
			return false
		case c < 0x7f:
			letters++
		}
	}
	return kind != "" || 4*letters >= 3*len(data)
}

// isJSON reports whether a content type says JSON: application/json, application/vnd.x+json and the like.
func isJSON(contentType string) bool {
	kind, _, err := mime.ParseMediaType(contentType)
	return err == nil && (kind == "application/json" || kind == "text/json" || strings.HasSuffix(kind, "+json"))
}
