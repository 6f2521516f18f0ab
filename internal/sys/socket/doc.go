// Package socket lists and destroys TCP sockets through Linux's sock_diag(7).
package socket
