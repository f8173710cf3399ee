package stompwire

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
)

// MaxHeaders limits the header lines of a frame.
const MaxHeaders = 256

// Frame is a decoded frame. It borrows from the input.
type Frame struct {
	Command []byte
	// Headers has the first header of each name.
	Headers []Header
	Body    []byte
}

// Header is a name and a value, without escapes.
type Header struct{ Name, Value []byte }

// Command returns the command of an encoded frame.
func Command(frame []byte) []byte {
	line, _, _ := cutLine(frame)
	return line
}

// Parse decodes a frame that [Splitter.Measure] has found. Headers are escaped from version 1.1 on, except in CONNECT and CONNECTED.
// Errors are of type [Error].
func (f *Frame) Parse(frame []byte, escaped bool) error {
	f.Headers = f.Headers[:0]
	f.Command, frame, _ = cutLine(frame[:len(frame)-1])
	for n := 0; ; n++ {
		var line []byte
		if line, frame, _ = cutLine(frame); len(line) == 0 {
			f.Body = frame
			return nil
		}
		if n == MaxHeaders {
			return Error(fmt.Sprintf("a frame may have %d headers", MaxHeaders))
		}
		name, value, valid := bytes.Cut(line, []byte{':'})
		if escaped {
			name, value = unescape(name, &valid), unescape(value, &valid)
		}
		if !valid { // the line may hold a password
			return Error(fmt.Sprintf("header %d lacks a colon, or has an undefined escape", n+1))
		}
		if f.Get(string(name)) == nil {
			f.Headers = append(f.Headers, Header{name, value})
		}
	}
}

// Get returns the value of a header, which is nil only if the frame lacks it.
func (f *Frame) Get(name string) []byte {
	for i := range f.Headers {
		if string(f.Headers[i].Name) == name {
			return f.Headers[i].Value
		}
	}
	return nil
}

// Text is Get as a string.
func (f *Frame) Text(name string) string { return string(f.Get(name)) }

// Each special byte is escaped as a backslash and its letter.
const special, letters = "\n\r:\\", `nrc\`

// unescape clears valid after an undefined escape.
func unescape(text []byte, valid *bool) []byte {
	if bytes.IndexByte(text, '\\') < 0 {
		return text
	}
	plain := make([]byte, 0, len(text))
	for i := 0; i < len(text); i++ {
		b := text[i]
		if b == '\\' {
			if i++; i == len(text) || strings.IndexByte(letters, text[i]) < 0 {
				*valid = false
				break
			}
			b = special[strings.IndexByte(letters, text[i])]
		}
		plain = append(plain, b)
	}
	return plain
}

// AppendHeader appends a header's line. No text can end the line or the frame: line ends and a name's colons are escaped even if the
// version has no escapes, and a NUL becomes U+FFFD.
func AppendHeader[N, V string | []byte](dst []byte, name N, value V, escaped bool) []byte {
	inName, inValue := special[:3], special[:2]
	if escaped {
		inName, inValue = special, special
	}
	return append(appendEscaped(append(appendEscaped(dst, name, inName), ':'), value, inValue), '\n')
}

func appendEscaped[T string | []byte](dst []byte, text T, escape string) []byte {
	for i := range len(text) {
		switch b := text[i]; {
		case b == 0:
			dst = append(dst, "\uFFFD"...)
		case (b <= '\r' || b == ':' || b == '\\') && strings.IndexByte(escape, b) >= 0:
			dst = append(dst, '\\', letters[strings.IndexByte(escape, b)])
		default:
			dst = append(dst, b)
		}
	}
	return dst
}

// AppendNumber appends the line of a header whose name needs no escapes.
func AppendNumber(dst []byte, name string, value uint64) []byte {
	return append(strconv.AppendUint(append(append(dst, name...), ':'), value, 10), '\n')
}

// End follows a body. Like RabbitMQ's, it has a line end, for which some clients wait.
const End = "\x00\n"

// Append appends a whole frame. The names and values of its headers alternate.
func Append(dst []byte, escaped bool, command, body string, headers ...string) []byte {
	dst = append(append(dst, command...), '\n')
	for i := 0; i < len(headers); i += 2 {
		dst = AppendHeader(dst, headers[i], headers[i+1], escaped)
	}
	if body != "" {
		dst = AppendNumber(dst, "content-length", uint64(len(body)))
	}
	return append(append(append(dst, '\n'), body...), End...)
}
