// Package sockdiag lists and destroys TCP sockets through Linux's sock_diag(7).
package sockdiag
