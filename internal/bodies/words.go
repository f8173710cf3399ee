package bodies

import (
	"bytes"
	"encoding/hex"
	"html"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// AppendNormal appends a text in Unicode's form NFKC. Symbols and superscripts stay, so that 10² is not 102, and Acme™ is not AcmeTM.
// So does the narrow space between a number's thousands. A curly apostrophe becomes a straight one, and a capital ß a small one, whose
// length in UTF-8 differs.
func AppendNormal(dst, text []byte) []byte {
	const narrowSpace = '\u202f'
	for len(text) > 0 {
		end := bytes.IndexFunc(text, func(c rune) bool {
			return c >= utf8.RuneSelf && (c == narrowSpace || unicode.In(c, unicode.No, unicode.So, unicode.Sk))
		})
		if end < 0 {
			end = len(text)
		}
		c, size := utf8.DecodeRune(text[end:]) // an invalid byte counts as a symbol
		dst = append(dst, variants.Replace(string(norm.NFKC.Bytes(text[:end])))...)
		if c == narrowSpace && !(isDigit(byteAt(dst, len(dst)-1)) && isDigit(byteAt(text, end+size))) {
			dst = append(dst, ' ')
		} else {
			dst = append(dst, text[end:end+size]...)
		}
		text = text[end+size:]
	}
	return dst
}

var (
	variants      = strings.NewReplacer("’", "'", "ẞ", "ß")
	looseVariants = strings.NewReplacer("ß", "ss", "ı", "i")
)

// Loosen returns a normal form without its accents, and with ß and ı as capitals spell them. Different names may then be equal.
func Loosen(text []byte) []byte {
	return bytes.Map(func(c rune) rune {
		if unicode.Is(unicode.Mn, c) {
			return -1
		}
		return c
	}, norm.NFD.AppendString(nil, looseVariants.Replace(string(text))))
}

// normalizing returns a test that gives another test the normal form of each text, and then that of the text without its escapes.
func (d *Decoder) normalizing(test func([]byte) bool) func([]byte) bool {
	normal := func(text []byte) bool {
		if IsASCII(text) || len(text) > d.textLimit() {
			return test(text)
		}
		d.normal = AppendNormal(d.normal[:0], text)
		return test(d.normal) || d.Loose && test(Loosen(d.normal))
	}
	return func(text []byte) bool {
		if normal(text) {
			return true
		}
		for layer := 0; layer < len(d.unquoted) && len(text) <= d.textLimit() && bytes.ContainsAny(text, "%+&"); layer++ { // a URL may quote another
			d.unquoted[layer] = appendUnquoted(d.unquoted[layer][:0], text)
			if bytes.Equal(d.unquoted[layer], text) {
				break
			}
			if text = d.unquoted[layer]; normal(text) {
				return true
			}
		}
		return false
	}
}

// appendUnquoted removes the escapes of a URL, and HTML's character references. A plus in the value of a query is a space, except in an
// address whose sender has not escaped the @ either.
func appendUnquoted(dst, text []byte) []byte {
	inValue := false
	for i := 0; i < len(text); i++ {
		c := text[i]
		if reference := referenceAt(text[i:]); reference != "" {
			dst, i = append(dst, html.UnescapeString(reference)...), i+len(reference)-1
			continue
		}
		switch quoted, ok := percentEscape(text[i:]); {
		case ok:
			c, i = quoted, i+2
		case c == '+' && inValue:
			c = ' '
		case c == '=':
			value := text[i+1:]
			if end := bytes.IndexAny(value, endsValue); end >= 0 {
				value = value[:end]
			}
			inValue = !bytes.Contains(value, []byte("@"))
		case strings.IndexByte(endsValue, c) >= 0:
			inValue = false
		}
		dst = append(dst, c)
	}
	return dst
}

const endsValue = "=&#\"<> \t\r\n"

// percentEscape returns the byte for which the start of a text stands, if that is an escape such as %40.
func percentEscape(text []byte) (_ byte, ok bool) {
	var decoded [1]byte
	if len(text) < 3 || text[0] != '%' {
		return 0, false
	}
	_, err := hex.Decode(decoded[:], text[1:3])
	return decoded[0], err == nil
}

// referenceAt returns the character reference of HTML, such as &eacute; or &#39;, with which a text begins, or "".
func referenceAt(text []byte) string {
	if len(text) == 0 || text[0] != '&' {
		return ""
	}
	reference := string(text[:bytes.IndexByte(text[:min(len(text), nearby)], ';')+1])
	if utf8.RuneCountInString(html.UnescapeString(reference)) != 1 {
		return ""
	}
	return reference
}

// AnyEncodedRun reports whether test holds for a part of a text that normalisation or the removal of escapes may change. The parts have
// no white space, control characters or invalid bytes, and at least a number of bytes. So binary data has few.
func AnyEncodedRun(text []byte, least int, test func([]byte) bool) bool {
	if IsASCII(text) && bytes.IndexByte(text, '%') < 0 && bytes.IndexByte(text, '&') < 0 && !bytes.Contains(text, []byte(`\u`)) {
		return false
	}
	start, encoded := 0, false
	for i, size := 0, 1; i <= len(text); i += size {
		if size = 1; i < len(text) {
			c := text[i]
			if c >= utf8.RuneSelf {
				_, size = utf8.DecodeRune(text[i:])
			}
			if size > 1 || ' ' < c && c < utf8.RuneSelf {
				encoded = encoded || size > 1 || c == '%' || c == '&' || c == '\\'
				continue
			}
		}
		if encoded && i-start >= least && test(text[start:i]) {
			return true
		}
		start, encoded = i+1, false
	}
	return false
}
