package kv

import "context"

// Tell is the former name of [SendOrder].
//
// Deprecated: use [SendOrder].
func Tell(ctx context.Context, socket string, o Order) (Status, error) {
	return SendOrder(ctx, socket, o)
}

// Look is the former name of [GetStatus].
//
// Deprecated: use [GetStatus].
const Look = GetStatus
