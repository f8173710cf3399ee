package certfile

import (
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

// Read returns everything that is encoded in a file, in its order. DER has the type that it would have in PEM.
func Read(data []byte) ([]*pem.Block, error) {
	var found []*pem.Block
	for {
		at, binary := findDER(data)
		blocks, err := readPEM(data[:at], len(found))
		found = append(found, blocks...)
		if err != nil || binary == nil {
			return found, err
		}
		found = append(found, binary)
		data = data[at+len(binary.Bytes):]
	}
}

var (
	// armoured is a block of PEM. Dashes are of any kind and number, for editors make one of several; behind a block there
	// are five at most, for the next one may begin there.
	armoured = regexp.MustCompile(`(?s)\p{Pd}+\s*BEGIN ([A-Z0-9 ]+?)\s*\p{Pd}+(.*?)\p{Pd}+\s*END ([A-Z0-9 ]+?)\s*\p{Pd}{1,5}`)
	// begun is the beginning of a block, whatever stands around it.
	begun = regexp.MustCompile(`BEGIN ([A-Z0-9 ]*(?:CERTIFICATE|PRIVATE KEY|PKCS7))`)
	// header is the head of an old block, with a blank line behind it.
	header = regexp.MustCompile(`^\s*((?:[A-Za-z-]+:[^\n]*\n\s*)+)`)
)

// readPEM returns the blocks of a text; before says how many the file has before it.
func readPEM(data []byte, before int) ([]*pem.Block, error) {
	text := plain(data)
	var found []*pem.Block
	end := 0
	for _, at := range armoured.FindAllStringSubmatchIndex(text, -1) {
		kind, body, closing := text[at[2]:at[3]], text[at[4]:at[5]], text[at[6]:at[7]]
		number := before + len(found) + 1
		if unread := begun.FindString(text[end:at[0]] + body); unread != "" {
			return found, fmt.Errorf("part %d has a %q without its END, or with something else than hyphens around it", number, unread)
		}
		if kind != closing {
			return found, fmt.Errorf("part %d begins as %s and ends as %s", number, kind, closing)
		}
		block, err := decode(kind, body)
		if err != nil {
			return found, fmt.Errorf("part %d, %s: %w", number, kind, err)
		}
		found, end = append(found, block), at[1]
	}
	if unread := begun.FindString(text[end:]); unread != "" {
		return found, fmt.Errorf("part %d has a %q without its END: the file is cut off", before+len(found)+1, unread)
	}
	return found, nil
}

// plain returns a text as it was before it was saved, joined and copied. PowerShell's >> leaves files whose parts are in
// different encodings. PEM is ASCII, so all of it is there when zeros and marks are gone.
func plain(data []byte) string {
	text := string(textfile.Decode(data))
	mixed := strings.NewReplacer("\x00", "", "\xff\xfe", "", "\xfe\xff", "").Replace(string(data))
	if strings.Count(mixed, "BEGIN ") > strings.Count(text, "BEGIN ") {
		text = mixed
	}
	text = strings.NewReplacer(`\r`, "", `\n`, "\n", "\r\n", "\n", "\r", "\n").Replace(text) // JSON and shells write \n
	return strings.Map(func(c rune) rune {
		if unicode.Is(unicode.Cf, c) || c == 0x1a { // marks, and spaces of no width
			return -1
		}
		return c
	}, text)
}

func decode(kind, body string) (*pem.Block, error) {
	block := &pem.Block{Type: kind, Headers: map[string]string{}}
	if head := header.FindString(body); head != "" {
		body = body[len(head):]
		for line := range strings.Lines(head) {
			if key, value, ok := strings.Cut(line, ":"); ok {
				block.Headers[strings.TrimSpace(key)] = strings.TrimSpace(value)
			}
		}
	}
	var err error
	block.Bytes, err = base64.StdEncoding.DecodeString(strings.Join(strings.Fields(body), ""))
	if err != nil {
		return nil, errors.New("this is not base64, so the file is damaged")
	}
	return block, nil
}

// Named returns the types of blocks in a sentence.
func Named(blocks []*pem.Block) string {
	if len(blocks) == 0 {
		return "no PEM at all"
	}
	types := make([]string, len(blocks))
	for i, b := range blocks {
		types[i] = b.Type
	}
	return strings.Join(types, ", ")
}
