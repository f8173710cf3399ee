package selection_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

func TestSelectionUsesWhatRoutingUsed(t *testing.T) {
	publish := func(head segment.PublishHead, headers amqp.Table) segment.Record {
		head.Keys, head.Header = amqp.MakeKeys("front", "v1.0.plant"), amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: headers})
		return record(t, func(b *segment.Batch) {
			b.BeginPublish(&head)
			b.EndPublish()
		})
	}
	plain := publish(segment.PublishHead{}, nil)
	for flag, r := range map[string]segment.Record{
		"--key=*.plant":    publish(segment.PublishHead{Flags: segment.FlagNative}, amqp.Table{"x-native": "\x00\x00\x08\x0av1.0/plant"}),
		"--key=audit":      publish(segment.PublishHead{}, amqp.Table{"BCC": []any{"audit"}}),
		"--exchange=later": publish(segment.PublishHead{Flags: segment.FlagForwarded, Link: segment.Link{Original: 3, Exchange: "later"}}, nil),
	} {
		f, err := filter(flag)
		if err != nil {
			t.Fatal(err)
		}
		if !f.Match(r, now, nil) || f.Match(plain, now, nil) {
			t.Errorf("%s must match its message, and no plain one", flag)
		}
	}
}
