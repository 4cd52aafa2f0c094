# Three nodes on one machine: openssl rand -hex 32 > peer-secret && chmod 444 peer-secret && docker compose up --build
# The container user must be able to read the secret, so keep it in a directory that only you can open.
# Clients on the host use 127.0.0.1:7001, 7002 and 7003.
# Clients in containers use ws://n1:7001, ws://n2:7001 and ws://n3:7001.
# All need the secret or a login: stretto status --peer-secret-file peer-secret
x-node: &node
  # n1 builds the image for all nodes. To update another node alone, run docker compose build first.
  image: stretto
  pull_policy: never
  # All nodes use the same command. A node's id is its host name.
  command: [start, --listen, '0.0.0.0:7001']
  environment:
    STRETTO_CLUSTER: n1=n1:7001,n2=n2:7001,n3=n3:7001
    STRETTO_DATA_DIR: /data/node
    STRETTO_PEER_SECRET_FILE: /run/secrets/peer-secret
    STRETTO_REQUIRE_AUTH: 'true'
    # The published ports.
    STRETTO_ALLOW_HOST: 127.0.0.1
    # The network of the containers is private to this machine.
    STRETTO_INSECURE: 'true'
  user: node
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges:true]
  tmpfs: [/tmp]
  restart: unless-stopped
  stop_grace_period: 10s
  secrets: [peer-secret]

# Update one node at a time: docker compose up -d n1 && docker compose exec n1 stretto wait-ready --endpoints 127.0.0.1:7001
# A node whose volume is lost rejoins automatically.
services:
  n1:
    <<: *node
    hostname: n1
    build: { context: ../.., dockerfile: deploy/Dockerfile }
    ports: ['127.0.0.1:7001:7001']
    volumes: ['n1:/data']
  n2:
    <<: *node
    hostname: n2
    ports: ['127.0.0.1:7002:7001']
    volumes: ['n2:/data']
  n3:
    <<: *node
    hostname: n3
    ports: ['127.0.0.1:7003:7001']
    volumes: ['n3:/data']

volumes: { n1: {}, n2: {}, n3: {} }

secrets:
  peer-secret: { file: ./peer-secret }
