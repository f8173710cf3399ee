package lines

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/lossless"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// body is a message's body as its line shows it.
type body struct {
	field   string // that has it
	data    []byte
	isText  bool   // it was not in base64
	isValue bool   // it was a JSON value, and not a string with the bytes
	resized bool   // the line does not give this size, so these are not the stored bytes
	decoded string // decoded_from
	section string // of AMQP 1.0, whose content data is
	exact   *node  // exact_body
}

func bodyOf(object *node) (b body, err error) {
	value, size, encoding := &absent, &absent, &absent
	b.exact = &absent
	for i := range object.items {
		field := &object.items[i]
		if !field.isSet() {
			continue
		}
		switch string(field.name) {
		case "body", "body_base64", "json", "payload":
			if value.isSet() {
				return b, fmt.Errorf("it has two bodies, %s and %s; delete one", value.name, field.name)
			}
			value = field
		case "size", "payload_bytes":
			size = field
		case "payload_encoding":
			encoding = field
		case "body_section", "payload_section":
			b.section = string(field.text)
		case "decoded_from":
			b.decoded = string(field.text)
		case "exact_body":
			b.exact = field
		}
	}
	if !value.isSet() {
		value = object.member("json") // a body can be null
	}
	if err := b.read(value, encoding); err != nil {
		return b, err
	}
	if kept := object.member("exact_numbers"); kept.isSet() && b.isText {
		if b.data, err = lossless.RestoreNumbers(b.data, string(kept.text)); err != nil {
			return b, err
		}
	}
	stated, ok := size.integer()
	b.resized = !ok || stated != int64(len(b.data))
	return b, nil
}

func (b *body) read(value, encoding *node) (err error) {
	switch b.field = string(value.name); {
	case value.kind == 0:
		return errors.New("it has no field body, body_base64, json or payload; " + plainAdvice)
	case encoding.isSet() && string(encoding.text) != "string" && string(encoding.text) != "base64":
		return fmt.Errorf("payload_encoding: %w", encoding.mustBe("string or base64"))
	case b.field == "body_base64", b.field == "payload" && string(encoding.text) == "base64":
		b.data, err = value.base64()
	case b.field != "json" && value.kind == '"':
		b.data, b.isText = value.text, true
	default:
		compact := jsontext.Value(value.text)
		err = compact.Compact()
		b.data, b.isText, b.isValue = compact, true, true
	}
	if err != nil {
		return fmt.Errorf("%s: %w", b.field, err)
	}
	return nil
}

// stored returns the bytes to publish. A decoded or edited body must match the labels in the header.
func (b *body) stored(h *amqp.Header, p *packer) (_ []byte, err error) {
	if b.decoded == "" && b.section != "" {
		return b.inSection(h)
	}
	if b.decoded == "" && !b.isValue && (!b.isText || !b.resized) {
		return b.data, nil
	}
	encoding, compressions := strings.ToLower(string(h.Shortstr(amqp.PropertyContentEncoding))), bodies.Compressions(h)
	if err := b.checkLabels(strings.ToLower(string(h.Shortstr(amqp.PropertyContentType))), encoding, len(compressions)); err != nil {
		return nil, err
	}
	for _, name := range compressions {
		if b.data, err = p.compress(name, b.data); err != nil {
			return nil, err
		}
	}
	if b.section != "" {
		return b.inSection(h)
	}
	return b.data, nil
}

var (
	binaryFormat = regexp.MustCompile("proto|avro|msgpack|messagepack|cbor")
	otherCharset = regexp.MustCompile("utf-?(16|32)|8859|latin|(windows|cp)-?125|shift.jis|euc-|gbk|gb2312|big5|koi8")
)

func (b *body) checkLabels(contentType, encoding string, compressions int) error {
	steps := strings.Split(b.decoded, ", ")
	if b.decoded != "" && (len(steps) != compressions || slices.ContainsFunc(steps, func(step string) bool { return !bodies.IsCompression(step) })) {
		return fmt.Errorf("the body was decoded from %.80q and cannot be encoded again; print it with --decode=false, "+
			"or delete decoded_from and make content_type and content_encoding say what to send", b.decoded)
	}
	if !b.isText || encoding == "" && (contentType == "" || contentType == "application/json") {
		return nil
	}
	if binaryFormat.MatchString(contentType) && !strings.Contains(contentType, "json") && jsontext.Value(b.data).IsValid() {
		return fmt.Errorf("the body is JSON, but properties.content_type is %q; change that, or give the bytes in base64", contentType)
	}
	if set := otherCharset.FindString(contentType + " " + encoding); strings.HasPrefix(set, "utf") || set != "" && utf8.RuneCount(b.data) < len(b.data) {
		return errors.New("the body is UTF-8, but its properties name another character set; change them, or give the bytes in base64")
	}
	return nil
}

// inSection returns the sections of AMQP 1.0 that have the body as their content.
func (b *body) inSection(h *amqp.Header) ([]byte, error) {
	const advice = "to send it as bytes, delete body_section or payload_section, and properties.type"
	if !b.exact.isSet() {
		if b.field == "json" || b.section != "amqp-value" {
			return nil, errors.New("the body has types of AMQP 1.0 that JSON lacks, and exact_body is missing; " + advice)
		}
		return lossless.AppendSection(nil, b.data), nil
	}
	stored, err := b.exact.base64()
	before, ok := sections.BodyOf(h, stored)
	switch {
	case err != nil || !ok:
		return nil, errors.New("exact_body is damaged")
	case bytes.Equal(b.data, before.Data), before.JSON && sameJSON(b.data, before.Data):
		return stored, nil
	}
	edit := message.Edit{Body: append([]byte{}, b.data...)}
	edited, err := edit.Apply(&message.Message{Header: *h, Flags: segment.FlagAMQP1, Body: [][]byte{stored}}, nil)
	if err != nil {
		return nil, fmt.Errorf("%w; %s", err, advice)
	}
	return edited.Body[0], nil
}

func sameJSON(text, before []byte) bool {
	now, err := parseAll(text)
	old, _ := parseAll(before)
	return err == nil && now.same(&old)
}

type compressor interface {
	io.WriteCloser
	Reset(io.Writer)
}

// packer keeps compressors by their names, because they are costly to make. The zero value is ready.
type packer map[string]compressor

func (p *packer) compress(name string, data []byte) (_ []byte, err error) {
	if *p == nil {
		*p = packer{}
	}
	w := (*p)[name]
	switch {
	case w != nil:
	case name == "zstd":
		if w, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithZeroFrames(true)); err != nil {
			return nil, err
		}
	case name == "deflate", name == "zlib":
		w = zlib.NewWriter(nil)
	case name == "br", name == "brotli":
		w = brotli.NewWriter(nil)
	case name == "gzip", name == "x-gzip":
		w = gzip.NewWriter(nil)
	default:
		return nil, fmt.Errorf("the body cannot be compressed with %s; print it with --decode=false, or make the message name another compression", name)
	}
	(*p)[name] = w
	var packed bytes.Buffer
	w.Reset(&packed)
	_, err = w.Write(data)
	err = errors.Join(err, w.Close())
	return packed.Bytes(), err
}
