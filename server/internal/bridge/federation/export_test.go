package federation

import (
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/router"
)

// BuildSite binds exchange "x" with a key, for a downstream called "down". It returns what a link does every checkEvery.
func BuildSite(conn *client.Conn, key string) (check func() error, err error) {
	here, there := place{"down", "/", "x", ""}, place{"up", "/", "x", ""}
	s := &site{conn: conn, queue: queueName(here, there), bindings: bindingSet{local: here, upstream: there, maxHops: 1}}
	s.bindings.apply([]bindingChange{{router.Binding{Key: key}, 1}})
	if err := s.declareQueue(nil); err != nil {
		return nil, err
	}
	return s.check, s.rebuild()
}
