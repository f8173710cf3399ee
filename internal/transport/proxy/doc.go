// Package proxy adds the PROXY protocol to a port, and decides which machines may speak it. It starts no goroutines.
//
//	trusted, err := proxy.ParseTrusted([]string{"10.0.0.0/24"})
//	port = proxy.RequireHeader(proxy.OnlyFrom(port, trusted, logger), trusted, timeout, logger)
package proxy
