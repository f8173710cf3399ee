package lines

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/lossless"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// convert makes r.message from the fields of an object.
func (r *JSON) convert(object *node) error {
	m := &r.message
	if err := checkWhole(object); err != nil {
		return err
	}
	b, err := bodyOf(object)
	if err != nil {
		return err
	}
	for i := range object.items {
		if field := &object.items[i]; field.isSet() {
			if err := r.take(field); err != nil {
				return fmt.Errorf("%s: %w", field.name, err)
			}
		}
	}
	printed := object.member("exact_route").text
	m.Rerouted = len(printed) > 0 && m.HasKey && string(printed) != lossless.Route(m.Exchange, m.Key)
	p, err := propertiesOf(object, &b)
	if err != nil {
		return err
	}
	if r.header, err = p.appendHeader(r.header[:0]); err != nil {
		return err
	}
	header, err := amqp.ParseHeader(r.header)
	if err != nil {
		return err
	}
	if m.Body, err = b.stored(&header, &r.packer); err != nil {
		return err
	}
	binary.BigEndian.PutUint64(r.header[4:], uint64(len(m.Body))) // it follows the class and the weight
	m.Header, m.Flags = r.header, m.Flags|p.flags
	m.schedule(object)
	return checkPublishable(&message.Message{Header: header, Flags: m.Flags})
}

// checkWhole refuses a line that has only a part of its message.
func checkWhole(object *node) error {
	for i := range object.items {
		switch field := &object.items[i]; string(field.name) {
		case "matches":
			return errors.New("the results of 'log search' lack parts of their messages; print them with 'log cat --json'")
		case "body_truncated", "payload_truncated", "properties_truncated":
			if field.kind == 't' {
				return fmt.Errorf("%s: a part of the message is missing", field.name)
			}
		case "body_note":
			if bytes.HasPrefix(field.text, []byte("cut:")) {
				return errors.New("the decoded body was truncated; print it with --decode=false")
			}
		case "payload_base64":
			if field.isSet() {
				return fmt.Errorf("the record could not be read: %.200q", object.member("error").text)
			}
		}
	}
	return nil
}

// recordFlags are the fields that stand for flags of a record.
var recordFlags = map[string]segment.Flags{
	"dead_lettered": segment.FlagDeadLettered, "moved": segment.FlagMoved, "forwarded": segment.FlagForwarded,
	"unroutable": segment.FlagUnroutable, "transient": segment.FlagTransient,
}

// take applies a field that says where a message comes from or goes.
func (r *JSON) take(field *node) (err error) {
	switch m := &r.message; string(field.name) {
	case "kind":
		if kind := string(field.text); kind != "publish" && kind != "message" {
			err = field.mustBe("publish or message")
		}
	case "lsn", "record":
		m.LSN, err = recordNumber(field)
	case "group":
		m.Group, err = field.count(math.MaxInt32)
	case "time":
		m.Time, err = field.time()
	case "due":
		m.Ready, err = field.time()
	case "vhost":
		m.VHost, err = field.shortText()
	case "vhost_deleted":
		m.VHostDeleted, err = field.flag()
	case "exchange":
		m.Exchange, err = field.shortText()
	case "routing_key":
		m.HasKey = true
		m.Key, err = field.shortText()
	case "queue":
		m.Held, m.Queues = true, []string{""}
		m.Queues[0], err = field.shortText()
	case "queues":
		err = r.takeQueues(field)
	case "originals":
		for i := 0; i < len(field.items) && err == nil; i++ {
			m.Originals = append(m.Originals, 0)
			m.Originals[i], err = recordNumber(&field.items[i])
		}
	case "dead_lettered", "moved", "forwarded", "unroutable", "transient":
		if _, err = field.flag(); field.kind == 't' {
			m.Flags |= recordFlags[string(field.name)]
		}
	case "properties", "exact_properties", "size", "body", "body_base64", "json", "body_section", "body_note", "exact_body", "exact_numbers", "exact_route", "decoded_from",
		"payload", "payload_bytes", "payload_encoding", "payload_section", "ready", "offset": // these are read elsewhere
	case "protocol", "history_gap", "cause", "source", "redelivered", "message_count", "payload_decoded":
	default:
		r.noteUnknown(field.name)
	}
	return err
}

func recordNumber(n *node) (segment.LSN, error) {
	lsn, err := n.count(math.MaxInt64)
	return segment.LSN(lsn), err
}

func (r *JSON) takeQueues(list *node) error {
	if list.kind != '[' {
		return list.mustBe("an array of names")
	}
	r.queues = r.queues[:0]
	for i := range list.items {
		if isHoldingQueue(string(list.items[i].text)) {
			continue
		}
		name, err := list.items[i].shortText()
		if err != nil {
			return err
		}
		r.queues = append(r.queues, name)
	}
	if !r.message.Held {
		r.message.Queues = r.queues
	}
	return nil
}

// isHoldingQueue recognizes the names that 'log cat' gives to the broker's own queues, which no client can publish to.
func isHoldingQueue(name string) bool {
	_, rest, _ := strings.Cut(name, " ")
	return name == "client state" || strings.HasPrefix(rest, "messages of exchange ")
}

// schedule notes whether a message has stopped waiting, although its headers may say otherwise.
func (m *Message) schedule(object *node) {
	if m.Time.IsZero() && bytes.Contains(m.Header, []byte(message.HeaderDeliveryDelay)) { // the sender would take the delay for over
		m.Time = time.Now()
	}
	switch {
	case m.Ready.IsZero():
		if m.Flags&(segment.FlagMoved|segment.FlagDeadLettered) != 0 && bytes.Contains(m.Header, []byte(message.HeaderDeliveryTime)) {
			m.Released = append(m.Released, m.Queues...)
		}
	case object.member("offset").isSet(): // a stream holds no message back
		m.Ready = time.Time{}
	case object.member("ready").kind == 't' && m.Ready.After(time.Now()): // the line does not say when it was released
		m.Released, m.Ready = append(m.Released, m.Queues...), time.Time{}
	}
}

// checkPublishable makes the checks of properties for which a broker would close the channel.
func checkPublishable(m *message.Message) error {
	err := cmp.Or(message.CheckHeaderSize(&m.Header), m.CheckExpiration())
	if err != nil || m.Flags&(segment.FlagAMQP1|segment.FlagMoved) != 0 { // the broker may have stored their headers unchecked
		return err
	}
	m.Time = time.Now().UnixMilli()
	_, err = m.RoutedCopies()
	return cmp.Or(err, m.Schedule(nil))
}
