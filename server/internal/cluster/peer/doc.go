// Package peer connects the nodes of a cluster. It knows their addresses and their secret, and nothing of what they say to each other.
//
//	network, err := peer.Listen(peer.Config{Name: "a", Peers: peers, Secrets: secrets})
//	go network.Serve(func(from string, service peer.Service, conn net.Conn) { … })
//	conn, err := network.Dial(ctx, "b", peer.Raft)
//
// # Trust
//
// Connections use mutual TLS 1.3. HKDF turns the secret into the Ed25519 key of a certificate authority, and each node issues its own
// certificate with that key. So the secret lets its holder take any name. A certificate's dates are never checked, because a wrong clock
// must not split a cluster. Anybody who reaches the port sees a signature and can test guesses against it, so the secret must be random.
//
// A node signs with its first secret and trusts both. That lets a cluster change its secret one node at a time.
//
// # A new connection
//
// ALPN names the [Service]. After the TLS handshake the dialer sends the name that it wants to reach, prefixed by a length byte, and the
// acceptor answers with its own name in the same form. In TLS 1.3 the dialer finishes first, so only this answer tells it that its
// certificate was accepted.
//
// # Addresses
//
// The handshake proves a peer's name, so any address is safe to try. A dial begins with the last one that worked, and asks DNS only if
// that fails or is slow. Each peer has one lookup at a time, in the background and with a back-off. While DNS fails, a dial also tries
// the address that an earlier process has stored, and the one that the peer last connected from.
//
// # Dead connections
//
// A connection fails about five seconds after the other machine has stopped answering; one of [HTTP] may take ten, and that
// of [Clients] fifteen.
//
// TCP_USER_TIMEOUT alone cannot do that: Linux also applies it to a peer that answers but does not read, such as a leader that blocks a
// relayed publisher for an hour. So the network asks the kernel each second whether retransmissions and probes are being answered.
//
// # Goroutines
//
// [Listen] starts the goroutine that looks for dead connections. [Network.Serve] starts one for each connection that it accepts.
// [Network.Dial] starts one for each address that it tries, and waits for them. Close waits for lookups and writes of the address file.
package peer
