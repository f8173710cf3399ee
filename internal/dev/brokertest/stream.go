package brokertest

import "regexp"

var streamListener = regexp.MustCompile(`for streams on (\S+?),`)

// StreamAddress returns the address of the stream protocol's listener.
func (b *Broker) StreamAddress() string {
	return streamListener.FindStringSubmatch(b.Stdout.String())[1]
}
