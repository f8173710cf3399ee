package compose

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// maxShort is the length of AMQP's short strings, such as keys, names and most properties.
const maxShort = 255

// setter stores a property's text.
type setter func(p *amqp.Properties, text string) error

var properties = map[string]setter{
	"app-id":           short(func(p *amqp.Properties) *string { return &p.AppID }),
	"content-encoding": short(func(p *amqp.Properties) *string { return &p.ContentEncoding }),
	"content-type":     short(func(p *amqp.Properties) *string { return &p.ContentType }),
	"correlation-id":   short(func(p *amqp.Properties) *string { return &p.CorrelationID }),
	"message-id":       short(func(p *amqp.Properties) *string { return &p.MessageID }),
	"reply-to":         short(func(p *amqp.Properties) *string { return &p.ReplyTo }),
	"type":             short(func(p *amqp.Properties) *string { return &p.Type }),
	"user-id":          short(func(p *amqp.Properties) *string { return &p.UserID }),
	"priority": func(p *amqp.Properties, text string) error {
		n, err := strconv.ParseUint(text, 10, 8)
		if err != nil {
			return fmt.Errorf("%q is not a number from 0 to 255", text)
		}
		p.Priority, p.Present = uint8(n), p.Present|amqp.PropertyPriority
		return nil
	},
	"timestamp": func(p *amqp.Properties, text string) error {
		n, err := strconv.ParseUint(text, 10, 63)
		if err != nil {
			return fmt.Errorf("%q is not a number of seconds since 1970; {{now.Unix}} gives one", text)
		}
		p.Timestamp = amqp.Timestamp(n)
		return nil
	},
	"expiration": func(p *amqp.Properties, text string) error {
		ms, err := units.Setting("message-ttl", text)
		p.Expiration = fmt.Sprint(ms)
		if _, notNumber := strconv.ParseUint(p.Expiration, 10, 63); err != nil || notNumber != nil {
			return fmt.Errorf("%q is not a number of milliseconds, or a time such as 30s", text)
		}
		return nil
	},
}

func short(field func(*amqp.Properties) *string) setter {
	return func(p *amqp.Properties, text string) error {
		if len(text) > maxShort {
			return fmt.Errorf("the value is longer than %d bytes", maxShort)
		}
		*field(p) = text
		return nil
	}
}

// propertyNamed also takes the spellings messageId and message_id.
func propertyNamed(name string) (string, error) {
	plain := strings.NewReplacer("-", "", "_", "")
	for known := range properties {
		if strings.EqualFold(plain.Replace(name), plain.Replace(known)) {
			return known, nil
		}
	}
	if strings.EqualFold(plain.Replace(name), "deliverymode") {
		return "", errors.New("--persistent sets the delivery mode")
	}
	return "", fmt.Errorf("--property %q is not one of %s; use --header for other names", name, strings.Join(slices.Sorted(maps.Keys(properties)), ", "))
}
