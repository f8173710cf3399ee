package lossless

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

const (
	// NotText precedes the base64 of text that is not UTF-8, in the management API.
	NotText = "Not UTF-8, base64 is: "

	// foreign are the flags of a message in the stored form of another protocol.
	foreign = segment.FlagAMQP1 | segment.FlagNative
	// safeInteger bounds the integers that jq and JavaScript print unchanged.
	safeInteger = 1e15
	// plainDepth is how deep tables and arrays are examined. Deeper ones are kept whole.
	plainDepth = 4
	// maxDepth is how deep package amqp reads them.
	maxDepth = 64
)

var emptyHeader = amqp.AppendHeader(nil, 0, &amqp.Properties{})

// AppendProperties appends the value of exact_properties, or nothing if the message does not need it.
func AppendProperties(dst []byte, h *amqp.Header, flags segment.Flags) []byte {
	table, _ := h.Headers()
	if seconds, _ := h.Timestamp(); flags&foreign != 0 && len(table) > 0 || seconds >= safeInteger {
		dst = append(append(dst, byte(flags&foreign)), h.Raw...)
		kept, _ := amqp.ParseHeader(dst[len(dst)-len(h.Raw):]) // it is a copy of h
		hideTexts(&kept, flags)
		return dst
	}
	var kept []byte
	for fields := table.Scan(); fields.Next(); {
		if key := fields.Key(); string(key) == "x-death" || IsSummaryName(key) || !isPlainText(key) || !isPlain(fields.Value(), 0) {
			kept = appendWithoutTexts(amqp.AppendShortstr(kept, string(key)), fields.Value(), 0)
		}
	}
	if len(kept) == 0 {
		return dst
	}
	dst, _ = amqp.AppendWithFields(append(dst, 0), emptyHeader, kept) // that header is well-formed
	return dst
}

// IsSummaryName reports whether a line may show the fields of another protocol under this header name.
func IsSummaryName(key []byte) bool {
	return string(key) == xnative.Name || string(key) == sections.ShownAs
}

// ParseProperties reads the result of [AppendProperties]. The header borrows from data.
func ParseProperties(data []byte) (amqp.Header, segment.Flags, error) {
	if len(data) == 0 {
		return amqp.Header{}, 0, errors.New("it is empty")
	}
	h, err := amqp.ParseHeader(data[1:])
	if err == nil {
		_, err = h.Properties()
	}
	return h, segment.Flags(data[0]) & foreign, err
}

// isPlain reports whether JSON alone gives a value back. An integer without a known type gets 32 bits if it fits, and otherwise 64.
func isPlain(v amqp.Value, depth int) bool {
	switch v.Type {
	case 't', 'V', 'I':
		return true
	case 'S':
		return isPlainText(v.Data)
	case 'l':
		n, _ := v.Int()
		return n != int64(int32(n)) && -safeInteger < n && n < safeInteger
	case 'A':
		for items, _ := v.Array(); items.Next(); {
			if depth == plainDepth || !isPlain(items.Value(), depth+1) {
				return false
			}
		}
		return true
	case 'F':
		for fields := amqp.RawTable(v.Data).Scan(); fields.Next(); {
			if depth == plainDepth || string(fields.Key()) == "base64" || !isPlainText(fields.Key()) || !isPlain(fields.Value(), depth+1) {
				return false
			}
		}
		return true
	}
	return false
}

func isPlainText(text []byte) bool {
	return utf8.Valid(text) && !bytes.HasPrefix(text, []byte(NotText))
}

// AppendValue appends a value of a field table as it was on the wire.
func AppendValue(dst []byte, v amqp.Value) []byte {
	switch v.Type {
	case 'S', 'x', 'A', 'F':
		return amqp.RawTable(v.Data).Append(append(dst, v.Type))
	}
	return append(append(dst, v.Type), v.Data...)
}

// Body returns the value of exact_body: the stored body, if it is shown as the content of AMQP 1.0 sections that [AppendSection] does not
// give back. Otherwise it returns nil.
func Body(h *amqp.Header, stored []byte) []byte {
	if !h.Has(amqp.PropertyType) {
		return nil
	}
	shown, ok := sections.BodyOf(h, stored)
	if !ok || !shown.JSON && bytes.Equal(stored, AppendSection(nil, shown.Data)) {
		return nil
	}
	return stored
}

// AppendSection appends a value section of AMQP 1.0 with a string, or with a binary if content is not UTF-8.
func AppendSection(dst, content []byte) []byte {
	dst = wire.AppendDescriptor(dst, wire.CodeValue)
	if utf8.Valid(content) {
		return wire.AppendString(dst, content)
	}
	return wire.AppendBinary(dst, content)
}

// Route returns the value of exact_route. A line that names a queue goes there, so an import can only warn if its route has been edited.
func Route(exchange, key string) string {
	if !utf8.ValidString(exchange + key) { // JSON has other forms for these
		return ""
	}
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(exchange+"\x00"+key)))
}
