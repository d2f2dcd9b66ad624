package kvhttp

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/wire"
)

// A refusal is an error response.
type refusal struct {
	status  int
	Code    string  `json:"code"`
	Message string  `json:"error"`
	Version *uint64 `json:"version,omitempty"` // the key's, after not_found and mismatch
}

func (r *refusal) Error() string { return r.Message }

func refuse(status int, code, message string) *refusal {
	return &refusal{status: status, Code: code, Message: message}
}

func invalid(format string, args ...any) error {
	return refuse(http.StatusBadRequest, "invalid", fmt.Sprintf(format, args...))
}

func refusalOf(err error) *refusal {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r
	}
	switch {
	case errors.Is(err, kvclient.ErrNotFound):
		return refuse(http.StatusNotFound, "not_found", err.Error())
	case errors.Is(err, kvclient.ErrMismatch):
		return refuse(http.StatusConflict, "mismatch", err.Error())
	case errors.Is(err, kvclient.ErrReused):
		return refuse(http.StatusUnprocessableEntity, "reused", err.Error())
	case errors.Is(err, kvclient.ErrQuota):
		return refuse(http.StatusInsufficientStorage, "quota", err.Error())
	case errors.Is(err, kvclient.ErrGone):
		return refuse(http.StatusGone, "gone", err.Error())
	case errors.Is(err, kvclient.ErrBehind):
		return refuse(http.StatusServiceUnavailable, "too_slow", err.Error())
	case errors.Is(err, engine.ErrNotUpgraded):
		return refuse(http.StatusNotImplemented, "not_upgraded", err.Error())
	case errors.Is(err, kvclient.ErrKey), errors.Is(err, kvclient.ErrTxn), errors.Is(err, kvclient.ErrPosition):
		return refuse(http.StatusBadRequest, "invalid", err.Error())
	case errors.Is(err, engine.ErrTooLarge):
		return refuse(http.StatusRequestEntityTooLarge, "too_large",
			fmt.Sprintf("the key and the value must fit in a command of %d bytes", wire.CommandBytesMax))
	case errors.Is(err, engine.ErrDiverged):
		return refuse(http.StatusServiceUnavailable, "unavailable", "not executed: "+err.Error())
	case errors.Is(err, engine.ErrUnknown):
		return refuse(http.StatusGatewayTimeout, "unknown",
			"the write may or may not have been executed; it is safe to repeat only with an Idempotency-Key: "+err.Error())
	}
	return refuse(http.StatusServiceUnavailable, "unavailable", "not executed; try again, or at another node: "+err.Error())
}
