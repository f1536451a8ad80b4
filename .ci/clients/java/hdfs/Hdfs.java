import java.io.BufferedReader;
import java.io.File;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.SafeModeAction;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.HdfsConfiguration;
import org.apache.hadoop.hdfs.MiniDFSCluster;
import org.apache.hadoop.hdfs.MiniDFSNNTopology;

/**
 * Runs two NameNodes and a DataNode on loopback, with a directory that only one user may enter.
 *
 * <p>The arguments are that directory, its owner, and two RPC ports. The program reads commands from its input. At the
 * start and after each command, it prints the HTTP ports of the active NameNode, the standby and the DataNode.
 */
public final class Hdfs {
    private Hdfs() {}

    public static void main(String[] arguments) throws Exception {
        HdfsConfiguration config = new HdfsConfiguration();
        // A DataNode finds the active NameNode through the name service, which needs the ports in advance.
        MiniDFSNNTopology.NSConf service = new MiniDFSNNTopology.NSConf("lake");
        for (int nth = 0; nth < 2; nth++) {
            int port = Integer.parseInt(arguments[2 + nth]);
            service.addNN(new MiniDFSNNTopology.NNConf("nn" + nth).setIpcPort(port));
        }
        config.set("dfs.client.failover.proxy.provider.lake",
                "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider");
        MiniDFSCluster.Builder builder = new MiniDFSCluster.Builder(config, new File("data").getAbsoluteFile());
        try (MiniDFSCluster cluster = builder.nnTopology(new MiniDFSNNTopology().addNameservice(service)).build()) {
            int active = 0;
            cluster.transitionToActive(active);
            cluster.waitActive();
            DistributedFileSystem files = cluster.getFileSystem(active);
            files.mkdirs(new Path(arguments[0]), new FsPermission("700"));
            files.setOwner(new Path(arguments[0]), arguments[1], null);

            BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
            for (String command = "start"; command != null; command = input.readLine()) {
                switch (command) {
                    case "start" -> { }
                    case "enter-safe-mode" -> cluster.getFileSystem(active).setSafeMode(SafeModeAction.ENTER);
                    case "leave-safe-mode" -> cluster.getFileSystem(active).setSafeMode(SafeModeAction.LEAVE);
                    case "fail-over" -> {
                        cluster.transitionToStandby(active);
                        active = 1 - active;
                        cluster.transitionToActive(active);
                    }
                    default -> throw new IllegalArgumentException("unknown command " + command);
                }
                System.out.printf("ports: %d %d %d%n", cluster.getNameNode(active).getHttpAddress().getPort(),
                        cluster.getNameNode(1 - active).getHttpAddress().getPort(),
                        cluster.getDataNodes().get(0).getInfoPort());
            }
        }
    }
}
