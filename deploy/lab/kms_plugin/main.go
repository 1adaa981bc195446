// A KMS plugin of version 2 for the lab. It serves each socket that it is given, with a key that it keeps in memory.
package main

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"log"
	"os"
	"time"

	"k8s.io/kms/pkg/service"
)

const keyID = "lab"

type plugin struct{ key cipher.AEAD }

func (p plugin) Encrypt(_ context.Context, _ string, data []byte) (*service.EncryptResponse, error) {
	return &service.EncryptResponse{Ciphertext: p.key.Seal(nil, nil, data, nil), KeyID: keyID}, nil
}

func (p plugin) Decrypt(_ context.Context, _ string, request *service.DecryptRequest) ([]byte, error) {
	return p.key.Open(nil, nil, request.Ciphertext, nil)
}

func (p plugin) Status(context.Context) (*service.StatusResponse, error) {
	return &service.StatusResponse{Version: "v2", Healthz: "ok", KeyID: keyID}, nil
}

func main() {
	secret := make([]byte, 32)
	rand.Read(secret)
	block, err := aes.NewCipher(secret)
	if err != nil {
		log.Fatal(err)
	}
	key, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		log.Fatal(err)
	}
	ended := make(chan error)
	for _, socket := range os.Args[1:] {
		go func() { ended <- service.NewGRPCService(socket, time.Minute, plugin{key}).ListenAndServe() }()
	}
	log.Fatal(<-ended)
}
