// Package aio reads many small parts of files at once, past the page cache, with Linux's asynchronous I/O.
//
// io_uring could do the same, but container runtimes forbid it by default.
package aio
