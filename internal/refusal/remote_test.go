package refusal_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
)

func TestTextsOfOtherBrokersAreToldApart(t *testing.T) {
	type names struct{ limit, topic, anyUser, ann, size100 bool }
	for text, want := range map[string]names{
		"max-object-memory of vhost '/' (1 bytes) is reached":                                 {limit: true},
		"write access to topic 'user_id' in exchange 'x' in vhost '/' refused for user 'ann'": {topic: true},
		"write access to exchange 'amq.topic' in vhost '/' refused for user 'ann'":            {},
		"user_id property set to 'ann' but authenticated user was 'bob'":                      {anyUser: true, ann: true},
		"user_id property set to 'anna' but authenticated user was 'ann'":                     {anyUser: true},
		"message size 100 is larger than configured max size 10":                              {size100: true},
		"message size 1000 is larger than configured max size 100":                            {},
	} {
		got := names{
			refusal.NamesLimit(text), refusal.NamesTopic(text), refusal.NamesAnyUserID(text), refusal.NamesUserID(text, "ann"),
			refusal.NamesSize(text, 100),
		}
		if got != want {
			t.Errorf("%s: got %+v, want %+v", text, got, want)
		}
	}
}
