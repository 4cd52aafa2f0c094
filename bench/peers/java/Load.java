import java.io.IOException;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/**
 * Load for ZooKeeper by its asynchronous Java client: the workloads, options and JSON of the Go generators. A write is
 * setData, a read is sync and getData, which ZooKeeper answers in this order; a scan is getChildren and one multi of getData.
 */
public final class Load {
  private static final int SESSION_MS = 6_000;
  private static final int BATCH = 500;
  private static final int WRONG_COUNT = Integer.MIN_VALUE;

  private static final Map<String, String> options = new HashMap<>();
  private static ZooKeeper[] sessions;
  private static byte[] pool;

  /** 0 warming up, 1 measured, 2 over. */
  private static volatile int phase;

  private static final AtomicLong errors = new AtomicLong();
  private static final AtomicReference<String> firstError = new AtomicReference<>("");
  private static final AtomicLong lastAnswer = new AtomicLong();
  private static final AtomicLong longestPause = new AtomicLong();

  public static void main(String[] args) throws Exception {
    for (int at = 0; at + 1 < args.length; at += 2) options.put(args[at].substring(1), args[at + 1]);
    String workload = text("workload", "write");
    String[] endpoints = text("endpoints", "").split(",");
    if (workload.equals("leader")) {
      System.out.printf("{\"leader\":%d}%n", leader(endpoints));
      System.exit(0);
    }
    pool = new byte[1 << 20];
    new Random(1).nextBytes(pool);
    int callers = number("c", 16);
    sessions = new ZooKeeper[number("conns", Math.min(callers, 16))];
    // A gap is felt through a session that may go to any node; else each connection has its node.
    boolean moves = workload.equals("gap");
    for (int at = 0; at < sessions.length; at++) {
      sessions[at] = open(moves ? String.join(",", endpoints) : endpoints[at % endpoints.length]);
    }
    if (workload.equals("load")) fill("/b", number("keys", 10_000), Load::key);
    else if (workload.equals("loadscan")) fillScans();
    else run(workload, callers);
    System.exit(0); // without it the sessions would be closed one by one
  }

  private static String text(String option, String otherwise) {
    return options.getOrDefault(option, otherwise);
  }

  private static int number(String option, int otherwise) {
    return Integer.parseInt(text(option, String.valueOf(otherwise)));
  }

  private static long milliseconds(String option, String otherwise) {
    return Long.parseLong(text(option, otherwise).replace("ms", ""));
  }

  private static ZooKeeper open(String endpoints) throws Exception {
    CountDownLatch connected = new CountDownLatch(1);
    Watcher watcher = event -> {
      if (event.getState() == Watcher.Event.KeeperState.SyncConnected) connected.countDown();
    };
    ZooKeeper session = new ZooKeeper(endpoints, SESSION_MS, watcher);
    if (!connected.await(30, TimeUnit.SECONDS)) throw new IOException("no connection to " + endpoints);
    return session;
  }

  private static int leader(String[] endpoints) throws Exception {
    for (int at = 0; at < endpoints.length; at++) {
      String[] address = endpoints[at].split(":");
      try (Socket socket = new Socket(address[0], Integer.parseInt(address[1]))) {
        socket.getOutputStream().write("srvr".getBytes(StandardCharsets.US_ASCII));
        if (new String(socket.getInputStream().readAllBytes(), StandardCharsets.US_ASCII).contains("Mode: leader")) return at;
      } catch (IOException down) {
        continue;
      }
    }
    throw new IOException("no leader");
  }

  private static String key(int at) {
    return String.format("/b/k%013d", at); // 16 bytes, as for the others
  }

  private static byte[] value() {
    int bytes = number("val", 256);
    int from = ThreadLocalRandom.current().nextInt(pool.length - bytes);
    return Arrays.copyOfRange(pool, from, from + bytes);
  }

  private static void directory(String path) throws Exception {
    try {
      sessions[0].create(path, new byte[0], ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
    } catch (KeeperException.NodeExistsException known) {
      return;
    }
  }

  private static void fill(String directory, int count, java.util.function.IntFunction<String> name) throws Exception {
    directory(directory);
    Semaphore room = new Semaphore(16);
    for (int from = 0; from < count; from += BATCH) {
      List<Op> operations = new ArrayList<>();
      for (int at = from; at < Math.min(count, from + BATCH); at++) {
        operations.add(Op.create(name.apply(at), value(), ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT));
      }
      room.acquire();
      sessions[0].multi(operations, (code, path, context, results) -> {
        if (code != 0) System.err.println("load: " + KeeperException.Code.get(code));
        room.release();
      }, null);
    }
    room.acquire(16);
  }

  private static String scanned(int position, int count) {
    return String.format("/s%d-%02d", count, position);
  }

  private static void fillScans() throws Exception {
    for (int count : new int[] {100, 1000}) {
      for (int position = 0; position < 10; position++) {
        String directory = scanned(position, count);
        fill(directory, count, at -> String.format("%s/%08d", directory, at));
      }
    }
  }

  private static void run(String workload, int callers) throws Exception {
    ScheduledExecutorService later = Executors.newSingleThreadScheduledExecutor();
    Caller[] all = new Caller[callers];
    for (int at = 0; at < callers; at++) {
      all[at] = new Caller(sessions[at % sessions.length], workload, later);
      all[at].call();
    }
    Thread.sleep(milliseconds("warm", "1000ms"));
    int[] servers = Arrays.stream(text("pids", "").split(",")).filter(pid -> !pid.isEmpty()).mapToInt(Integer::parseInt).toArray();
    int[] own = {(int) ProcessHandle.current().pid()};
    double[] server = cpuOf(servers);
    double[] client = cpuOf(own);
    long begun = System.nanoTime();
    lastAnswer.set(begun);
    longestPause.set(0);
    phase = 1;
    if (workload.equals("gap")) System.out.println("{\"begun\":true}"); // whoever kills the leader may do so now
    Thread.sleep(milliseconds("dur", "8000ms"));
    double seconds = (System.nanoTime() - begun) / 1e9;
    phase = 2;
    double[] serverAfter = cpuOf(servers);
    double[] clientAfter = cpuOf(own);
    answered(System.nanoTime()); // a pause that lasts to the end counts
    Histogram took = new Histogram();
    for (Caller caller : all) took.merge(caller.took);
    System.out.printf(
        Locale.ROOT,
        "{\"ops\":%d,\"ops_per_s\":%.1f,\"p50_ms\":%.4f,\"p99_ms\":%.4f,\"p999_ms\":%.4f,\"max_ms\":%.4f,\"errors\":%d,"
            + "\"cpu_user_s\":%.2f,\"cpu_sys_s\":%.2f,\"client_user_s\":%.2f,\"client_sys_s\":%.2f,\"secs\":%.3f,"
            + "\"gap_ms\":%.1f,\"writes_per_s\":0,\"delivery_p50_ms\":0,\"delivery_p99_ms\":0,\"missing\":0,\"first_error\":\"%s\"}%n",
        took.count, took.count / seconds, took.percentile(.5), took.percentile(.99), took.percentile(.999), took.most / 1e6,
        errors.get(), serverAfter[0] - server[0], serverAfter[1] - server[1], clientAfter[0] - client[0],
        clientAfter[1] - client[1], seconds, longestPause.get() / 1e6, firstError.get());
  }

  private static void answered(long now) {
    long pause = now - lastAnswer.getAndSet(now);
    longestPause.accumulateAndGet(pause, Math::max);
  }

  /** User and system seconds of these processes together; those that have ended count nothing. */
  private static double[] cpuOf(int[] pids) {
    double[] seconds = new double[2];
    for (int pid : pids) {
      try {
        String stat = Files.readString(Path.of("/proc/" + pid + "/stat"));
        String[] fields = stat.substring(stat.lastIndexOf(')') + 2).split(" ");
        seconds[0] += Double.parseDouble(fields[11]) / 100;
        seconds[1] += Double.parseDouble(fields[12]) / 100;
      } catch (IOException ended) {
        continue;
      }
    }
    return seconds;
  }

  /** Calls again once it is answered. Its fields are written by the event thread of its session alone, after the first call. */
  private static final class Caller {
    final Histogram took = new Histogram();
    private final ZooKeeper session;
    private final String workload;
    private final ScheduledExecutorService later;
    private final int keys = number("keys", 10_000);
    private long begun;
    private boolean measured;

    Caller(ZooKeeper session, String workload, ScheduledExecutorService later) {
      this.session = session;
      this.workload = workload;
      this.later = later;
    }

    void call() {
      if (phase == 2) return;
      measured = phase == 1;
      begun = System.nanoTime();
      ThreadLocalRandom random = ThreadLocalRandom.current();
      String key = key(random.nextInt(keys));
      switch (workload) {
        case "write", "gap" -> write(key);
        case "read" -> read(key);
        case "mixed" -> {
          if (random.nextInt(10) == 0) write(key);
          else read(key);
        }
        case "scan100" -> scan(scanned(random.nextInt(10), 100), 100);
        case "scan1000" -> scan(scanned(random.nextInt(10), 1000), 1000);
        default -> throw new IllegalArgumentException(workload);
      }
    }

    private void write(String key) {
      session.setData(key, value(), -1, (code, path, context, stat) -> done(code), null);
    }

    private void read(String key) {
      int[] synced = {0};
      session.sync(key, (code, path, context) -> synced[0] = code, null);
      session.getData(key, false, (code, path, context, data, stat) -> done(synced[0] == 0 ? code : synced[0]), null);
    }

    private void scan(String directory, int count) {
      session.getChildren(directory, false, (code, path, context, children) -> {
        if (code != 0) {
          done(code);
          return;
        }
        List<Op> gets = new ArrayList<>(children.size());
        for (String child : children) gets.add(Op.getData(directory + "/" + child));
        session.multi(gets, (multiCode, p, c, results) -> {
          done(multiCode == 0 && results.size() != count ? WRONG_COUNT : multiCode);
        }, null);
      }, null);
    }

    private void done(int code) {
      long now = System.nanoTime();
      if (code != 0) {
        firstError.compareAndSet("", code == WRONG_COUNT ? "a scan of the wrong length" : KeeperException.Code.get(code).toString());
        if (measured) errors.incrementAndGet();
        later.schedule(this::call, 2, TimeUnit.MILLISECONDS);
        return;
      }
      if (phase == 1) {
        took.add(now - begun);
        if (workload.equals("gap")) answered(now);
      }
      call();
    }
  }

  /** Nanoseconds in 64 steps for each power of two. */
  private static final class Histogram {
    private static final int STEP_BITS = 6;
    private final int[] counts = new int[64 << STEP_BITS];
    long count;
    long most;

    void add(long nanoseconds) {
      long value = Math.max(nanoseconds, 1L << STEP_BITS);
      int power = 63 - Long.numberOfLeadingZeros(value);
      counts[(power << STEP_BITS) + (int) ((value >>> (power - STEP_BITS)) & ((1 << STEP_BITS) - 1))]++;
      count++;
      most = Math.max(most, nanoseconds);
    }

    void merge(Histogram other) {
      for (int at = 0; at < counts.length; at++) counts[at] += other.counts[at];
      count += other.count;
      most = Math.max(most, other.most);
    }

    /** In milliseconds. */
    double percentile(double share) {
      long left = (long) (share * (count - 1)) + 1;
      for (int at = 0; at < counts.length; at++) {
        left -= counts[at];
        if (left <= 0 && count > 0) {
          int power = at >> STEP_BITS;
          return ((1L << power) + ((long) (at & ((1 << STEP_BITS) - 1)) << (power - STEP_BITS))) / 1e6;
        }
      }
      return 0;
    }
  }
}
