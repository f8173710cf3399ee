package broker

// LinkLister is a [Sink] whose sessions have links, as in AMQP 1.0.
type LinkLister interface {
	// Links returns a snapshot of the sessions, in the order of their channels. Any goroutine may call it, without a lock.
	Links() []SessionLinks
}

// SessionLinks is a snapshot of a session and its links.
type SessionLinks struct {
	Channel                                    uint16
	HandleMax                                  uint32
	NextIncomingID, IncomingWindow             uint32
	NextOutgoingID                             uint32
	RemoteIncomingWindow, RemoteOutgoingWindow uint32
	Unsettled                                  int    // deliveries to the client
	Incoming, Outgoing                         []Link // in the order of their handles
}

// Link is a snapshot of a link. The client publishes on an incoming link, and consumes on an outgoing one.
type Link struct {
	Handle                uint32
	Name, Address         string // the address is empty for an anonymous link or a coordinator
	SenderSettleMode      string // unsettled, settled or mixed
	MaxMessageSize        uint64 // 0 is no limit
	DeliveryCount, Credit uint32

	// Of an incoming link.
	Unconfirmed int

	// Of an outgoing link.
	Queue    string
	Filters  []Filter
	TimedOut bool // the last delivery that exceeded the consumer timeout is still not settled
}

// Filter is a filter of a link's source that is in force. Its descriptor and value have the Go types of package amqp1.
type Filter struct {
	Name              string
	Descriptor, Value any
}

// Links returns the connection's sessions with their links. ok is false if its protocol has no links.
func (c *Connection) Links() (sessions []SessionLinks, ok bool) {
	lister, ok := c.sink.(LinkLister)
	if !ok {
		return nil, false
	}
	return lister.Links(), true
}
