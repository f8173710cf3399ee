package amqp1_test

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"testing"

	. "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// FuzzDecode reads its input as a frame, a frame's body, a message and a value. Valid input must survive a round trip.
func FuzzDecode(f *testing.F) {
	for _, c := range values {
		f.Add(unhex(c.encodings[len(c.encodings)-1]))
	}
	for _, text := range malformed {
		f.Add(unhex(text))
	}
	for _, c := range performatives {
		f.Add(c.decoded.Append(nil))
	}
	for _, c := range conversation {
		f.Add(unhex(c.frame))
	}
	f.Add(unhex(header + deliveryAnnotations + properties + applicationProperties + data + data + footer))
	f.Fuzz(func(t *testing.T, b []byte) {
		if frame, n, err := ParseFrame(b, math.MaxUint32); succeeded(t, err) && n > 0 {
			b = frame.Body
		}
		fuzzBody(t, b)
		fuzzMessage(t, b)
		fuzzValue(t, b)
	})
}

// succeeded reports whether err is nil. Any other error must be fit for a client.
func succeeded(t *testing.T, err error) bool {
	if e, ok := errors.AsType[*Error](err); err != nil && (!ok || e.Condition == "" || e.Description == "") {
		t.Fatalf("got the error %#v", err)
	}
	return err == nil
}

func fuzzBody(t *testing.T, b []byte) {
	p, _, err := Decode(b)
	if body, err := ParseBody(b); err == nil { // the broker decodes these two without a check of the whole
		var transfer Transfer
		if succeeded(t, body.Transfer(&transfer)) && body.Code == CodeTransfer && p != nil && !reflect.DeepEqual(p, &transfer) {
			t.Fatalf("decoded as %+v and as %+v", p, transfer)
		}
		succeeded(t, body.Disposition(new(Disposition)))
	}
	if !succeeded(t, err) {
		return
	}
	// A field that is mandatory and empty may be encoded as null.
	encoded := p.Append(nil)
	again, _, err := Decode(encoded)
	if e, _ := err.(*Error); err != nil && e.Condition != InvalidField || err == nil && !bytes.Equal(again.Append(nil), encoded) {
		t.Fatalf("%+v has become %+v (%v)", p, again, err)
	}
}

func fuzzMessage(t *testing.T, b []byte) {
	var s Sections
	if !succeeded(t, s.Parse(b)) {
		return
	}
	parts := [][]byte{s.Header, s.DeliveryAnnotations, s.MessageAnnotations, s.Properties, s.ApplicationProperties, s.Body, s.Footer}
	if joined := bytes.Join(parts, nil); !bytes.Equal(joined, b) {
		t.Fatalf("the sections are %x", joined)
	}
	succeeded(t, new(Header).Decode(s.Header))
	succeeded(t, new(Properties).Decode(s.Properties))
}

func fuzzValue(t *testing.T, b []byte) {
	v, _, err := Split(b)
	if !succeeded(t, err) {
		return
	}
	// None of these may panic on a value that has not been checked.
	v.Data()
	v.Bool()
	v.Int()
	v.Float()
	v.Lookup("k")
	_, err = ParseControl(v)
	succeeded(t, err)

	decoded, err := v.Decode()
	if !succeeded(t, err) {
		return
	}
	encoded := Encode(decoded)
	if again, err := decodeAll(encoded); err != nil || !bytes.Equal(Encode(again), encoded) {
		t.Fatalf("%#v has become %#v (%v)", decoded, again, err)
	}
}
