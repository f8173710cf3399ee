package access

import (
	"github.com/millrace-mq/millrace/internal/refusal"
)

// CheckEvents refuses to read from an exchange that tells of all virtual hosts, after Check has allowed it. A pattern such as .* grants
// only what is in its own virtual host. So if there are others, the user must have the tag monitoring, or a read pattern that spells out
// the exchange's name. Errors are *refusal.Error.
func (c *Cache) CheckEvents(exchange string) error {
	s := c.control.State()
	if c.all || len(s.vhosts) == 1 || c.who.Authority != nil && c.who.Monitors || c.who.Authority == nil && s.mayReadEvents(c.who, exchange) {
		return nil
	}
	return refusal.Errorf(refusal.Forbidden,
		"read access to exchange '%s' in vhost '%s' refused for user '%s': it needs the tag monitoring, or a read permission that names the exchange",
		exchange, c.who.VHost, c.who.User)
}
