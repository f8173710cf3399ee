// Package httpconn bounds the connections of the HTTP and WebSocket ports, above all those that have not logged in. It parses no requests,
// and keeps no goroutines.
//
//	anonymous := httpconn.NewAnonymous(memoryBytes, logger)
//	server := http.Server{ConnContext: httpconn.WithConn, MaxHeaderBytes: httpconn.MaxHeaderBytes}
//	server.Serve(anonymous.Listen(port, false, 0))
//
// A handler calls [AdmitRequest] once its user has logged in.
package httpconn
