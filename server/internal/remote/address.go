package remote

import "net"

// Host is a peer's address without its port.
func Host(a net.Addr) string {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.IP.String()
	}
	return a.String()
}

// IsLocal reports whether a peer is on this machine: on the loopback interface, or not connected by TCP at all.
func IsLocal(a net.Addr) bool {
	tcp, ok := a.(*net.TCPAddr)
	return !ok || tcp.IP.IsLoopback()
}
