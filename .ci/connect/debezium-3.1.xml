<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- Resolves the jars that Debezium's ExtractNewRecordState needs, in a release with delete.handling.mode. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>tidelog</groupId>
  <artifactId>debezium</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>io.debezium</groupId>
      <artifactId>debezium-core</artifactId>
      <version>3.1.3.Final</version>
    </dependency>
  </dependencies>
</project>
